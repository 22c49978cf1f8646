package netnstests

import (
	"strings"
	"testing"

	"weave.example/weave/netns-tests/lab"
)

// engineHost is a machine on which root or the ordinary user runs weave and one engine.
type engineHost struct {
	*lab.Machine
	engine  string // "docker" or "podman"
	user    bool
	proxied bool // the client talks to weave's proxy
}

// as runs a command as the host's user.
func (h engineHost) as(args ...string) lab.Result {
	if h.user {
		return h.AsUser(args...)
	}
	return h.Run(args...)
}

func (h engineHost) weave(args ...string) lab.Result {
	if h.user {
		return h.WeaveAsUser(args...)
	}
	return h.Weave(args...)
}

const userDocker = "unix://" + lab.MachineUserRun + "/docker.sock"

func (h engineHost) launch(args ...string) lab.Result {
	command := []string{"launch"}
	if h.user && h.engine == "docker" {
		command = append(command, "--docker-api", userDocker)
	}
	return h.weave(append(command, args...)...)
}

// client runs the engine's client.
func (h engineHost) client(args ...string) lab.Result {
	command := []string{h.engine}
	switch {
	case h.proxied:
		command = append(command, strings.TrimSpace(h.weave("config").Stdout))
	case h.user && h.engine == "docker":
		command = append(command, "-H", userDocker)
	}
	return h.as(append(command, args...)...)
}

// startEngine starts dockerd, or Podman's service.
func (h engineHost) startEngine(t *testing.T) {
	t.Helper()
	switch {
	case h.user:
		must(t, h.StartUserEngine(h.engine))
	case h.engine == "docker":
		must(t, h.StartDocker("--ip-masq"))
	default:
		must(t, h.StartPodman())
	}
}

func (h engineHost) stopEngine(t *testing.T) {
	t.Helper()
	must(t, h.StopDocker(), h.StopPodman())
}

// importImage gives the engine an image whose containers answer "hello" by HTTP.
func (h engineHost) importImage(t *testing.T) {
	t.Helper()
	image, err := lab.Image()
	must(t, err)
	writeOn(t, h.Machine, "/run/image.tar", string(image))
	h.proxied = false
	good(t, h.client("import", "--change", `CMD ["sh","-c","echo hello >/index.html; trap exit TERM; httpd -f -h / & wait"]`, "/run/image.tar", lab.ImageName))
}

// eachPodman runs a test on a host of a user's Podman, and on one of root's, with the hook and without the service.
func eachPodman(t *testing.T, test func(t *testing.T, h engineHost)) {
	needs(t, "podman", "runc", "busybox", "newuidmap", "slirp4netns")
	for _, who := range []string{"user", "root"} {
		t.Run(who, func(t *testing.T) {
			h := engineHost{Machine: machines(t, 1)[0], engine: "podman", user: who == "user"}
			writeOn(t, h.Machine, "/etc/containers/containers.conf.d/infra.conf", "[engine]\ninfra_image = \""+lab.ImageName+"\"\n")
			h.importImage(t)
			good(t, h.weave("launch"))
			good(t, h.weave("setup-podman"))
			test(t, h)
		})
	}
}

// in returns a function that runs commands in a container.
func (h engineHost) in(container string) func(...string) lab.Result {
	return func(args ...string) lab.Result {
		if h.Serves() {
			return h.Inside(container, args...)
		}
		return h.client(append([]string{"exec", container}, args...)...)
	}
}

// reaches waits until a container can fetch another's page by name or address.
func (h engineHost) reaches(t *testing.T, from, to string) {
	t.Helper()
	prints(t, "^hello$", h.in(from), "timeout", "2", "wget", "-qO-", "http://"+to)
}

// resolves waits until a container finds exactly these IPv4 addresses under a name.
func (h engineHost) resolves(t *testing.T, from, name string, want ...string) {
	t.Helper()
	const script = `timeout 2 nslookup -type=a "$0" | sed -n 's/^Address: //p' | sort -u | xargs`
	prints(t, "^"+strings.Join(want, " ")+"$", h.in(from), "sh", "-c", script, name)
}
