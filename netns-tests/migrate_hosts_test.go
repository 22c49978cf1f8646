package netnstests

import (
	"cmp"
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
	"weave.example/weave/netns-tests/weavenet"
)

const (
	oldPassword = "the password of the old network"
	oldVolumes  = "weavevolumes-" + weavenet.Version
	oldConflist = "/etc/cni/net.d/10-weave.conflist"
	oldPlugin   = "/opt/cni/bin/weave-plugin-" + weavenet.Version
	oldDNS      = "172.17.0.1"
)

// An oldHost is a machine that began with the stand-in for Weave Net.
type oldHost struct {
	*lab.Machine
	password string // of the stand-in, or ""
	volume   string // that holds /w/w
}

// installOld is a script that installs and starts the stand-in, and prints the volume of /w. Its input is /w/w, and its arguments are
// the program and further options. Mounting the program is faster than importing it.
const installOld = `set -e
program=$1
shift
mkdir -p /opt/cni /etc/cni/net.d
mount -t tmpfs tmpfs /opt/cni
mkdir /opt/cni/bin
install /bin/false ` + oldPlugin + `
for name in net ipam; do ln -s weave-plugin-` + weavenet.Version + ` /opt/cni/bin/weave-$name; done
echo '{"cniVersion": "1.0.0", "name": "weave", "plugins": [{"name": "weave", "type": "weave-net"}]}' >` + oldConflist + `
docker create --name weavedb --label weavevolumes -v /weavedb ` + lab.ImageName + ` >&2
docker create --name ` + oldVolumes + ` --label weavevolumes -v /w ` + lab.ImageName + ` >&2
w=$(docker inspect -f '{{(index .Mounts 0).Source}}' ` + oldVolumes + `)
cat >"$w/w"
chmod 755 "$w/w"
docker run -d --name weave --restart always --privileged --net host --pid host --volumes-from weavedb --volumes-from ` + oldVolumes + ` \
  -v /var/run/docker.sock:/var/run/docker.sock -v /var/run/weave:/var/run/weave -v /etc:/var/run/weave/etc \
  -v /run/docker/plugins:/run/docker/plugins -v "$program:` + weavenet.Path + `:ro" \
  -e EXEC_IMAGE=weaveexec:` + weavenet.Version + ` -e WEAVE_DEBUG -e WEAVE_HTTP_ADDR \
  -e WEAVE_PASSWORD --entrypoint ` + weavenet.Path + ` ` + lab.ImageName + ` \
  --port 6783 --nickname "old-$(hostname)" --host-root=/host --docker-bridge docker0 --weave-bridge weave --datapath datapath \
  --ipalloc-range 10.32.0.0/12 --dns-listen-address ` + oldDNS + `:53 --http-addr 127.0.0.1:6784 --status-addr 127.0.0.1:6782 \
  --resolv-conf /var/run/weave/etc/resolv.conf -H unix:///var/run/weave/weave.sock --plugin --proxy "$@" >&2
basename "${w%/_data}"`

// standIn returns the path of this test binary, which TestMain turns into the stand-in.
func standIn(t *testing.T) string {
	t.Helper()
	path, err := os.Executable()
	must(t, err)
	f, err := elf.Open(path)
	must(t, err)
	defer f.Close()
	if f.Section(".interp") != nil {
		skip.Because(t, "the stand-in for Weave Net needs a static test binary: set CGO_ENABLED=0")
	}
	return path
}

// install starts Docker and the stand-in. Only host 2 has a fixed peer name; the others depend on their bridge's MAC address. Only
// host 2 has --no-fastdp; the others cannot simply start again.
func (h *oldHost) install(program string, targets []*oldHost) error {
	err := errors.Join(h.startDocker(), h.Import("docker", lab.ImageName, `CMD ["sleep","9999"]`))
	if err != nil {
		return err
	}
	args := []string{"sh", "-c", installOld, "sh", program}
	if h.Host.Index == 2 {
		args = append(args, "--name", "::2", "--no-fastdp")
	}
	for _, other := range targets {
		if other != h {
			args = append(args, other.Host.IP)
		}
	}
	r := h.RunEnv([]string{"WEAVE_PASSWORD=" + h.password}, weavenet.Wait, args...)
	if h.volume = strings.TrimSpace(r.Stdout); r.RC != 0 {
		return errors.New(r.String())
	}
	return h.awaitOld()
}

func (h *oldHost) startDocker() error {
	h.DockerEnv = cmp.Or(h.DockerEnv, "DOCKER_MIN_API_VERSION=1.24") // Docker 29 refuses the version that Weave Net speaks
	return h.StartDocker("--bip", oldDNS+"/16", "--ip6tables=false")
}

// onAll calls f for all hosts at once.
func onAll(hosts []*oldHost, f func(*oldHost) error) error {
	errs := make([]error, len(hosts))
	var all sync.WaitGroup
	for i, h := range hosts {
		all.Go(func() { errs[i] = f(h) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// request sends a request to Weave Net's API and returns the reply.
func (h *oldHost) request(method, path string) (string, error) {
	client := http.Client{Timeout: settle, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(_ context.Context, _, addr string) (net.Conn, error) { return h.Host.Dial(addr, soon) },
	}}
	req, err := http.NewRequest(method, "http://127.0.0.1:6784"+path, nil)
	if err != nil {
		return "", err
	}
	req.Header.Set("Accept", "application/json")
	resp, err := client.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, text)
	}
	return string(text), err
}

// call is like request, for one that must succeed.
func (h *oldHost) call(t *testing.T, method, path string) string {
	t.Helper()
	text, err := h.request(method, path)
	must(t, err)
	return text
}

// awaitOld waits until Weave Net is ready.
func (h *oldHost) awaitOld() error {
	return lab.Eventually(settle, func() error {
		text, err := h.request("GET", "/report")
		if err == nil && !(strings.Contains(text, `"Ready":true`) && strings.Contains(text, `"Version":"`+weavenet.Version)) {
			err = fmt.Errorf("not the report of a ready Weave Net: %s", text)
		}
		return err
	})
}

// migrate runs weave migrate, which must succeed, and returns all its output.
func (h *oldHost) migrate(t *testing.T, args ...string) string {
	t.Helper()
	r := h.Weave(append([]string{"migrate"}, args...)...)
	if r.RC != 0 || r.Held || strings.Contains(r.Stdout+r.Stderr, oldPassword) || strings.Contains(r.Stderr, "weave forget") {
		t.Fatalf("on host%d: %v", h.Host.Index, r)
	}
	return r.Stdout + r.Stderr
}

// oldContainerIs checks the state and the restart policy of the container weave.
func (h *oldHost) oldContainerIs(t *testing.T, want string) {
	t.Helper()
	if got := good(t, h.Docker("container", "inspect", "-f", "{{.State.Status}} {{.HostConfig.RestartPolicy.Name}}", "weave")); got != want {
		t.Fatalf("on host%d the container weave is %q, want %q", h.Host.Index, got, want)
	}
}

// hasMoved checks that weave runs on the host, and Weave Net does not.
func (h *oldHost) hasMoved(t *testing.T) {
	t.Helper()
	h.oldContainerIs(t, "exited no")
	good(t, h.Weave("status"))
}

// isBack checks that Weave Net runs on the host, and weave does not.
func (h *oldHost) isBack(t *testing.T) {
	t.Helper()
	h.oldContainerIs(t, "running always")
	must(t, h.awaitOld())
	if notice := regexp.MustCompile(`"weave-moving\.[^}]*"Tombstone":0`).FindString(h.call(t, "GET", "/name")); notice != "" {
		t.Fatalf("host%d still tells the gateway that it is moving: %s", h.Host.Index, notice)
	}
	if r := h.Weave("status"); r.RC == 0 {
		t.Fatalf("weave still runs on host%d: %v", h.Host.Index, r)
	}
}

// shape returns the host's devices, addresses, rules, listeners and files, and the state of the container weave.
func (h *oldHost) shape(t *testing.T) []string {
	t.Helper()
	text := good(t, h.Run("sh", "-ec", `ip -o link; ip -o -4 addr; ip -4 route; nft -s list ruleset; ss -Hlnt | awk '{print $4}' | sort
find /run/docker/plugins /run/weave/weave.sock /etc/cni /opt/cni -printf '%p %i\n'
docker network ls; docker container inspect -f '{{.State.Pid}} {{.HostConfig.RestartPolicy.Name}}' weave`))
	// The kernel updates a link's operational state up to a second late.
	return slices.Collect(strings.Lines(regexp.MustCompile(`state [A-Z]+ |NO-CARRIER,| linkdown`).ReplaceAllString(text, "")))
}
