package netnstests

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A discoverer is a client of the socket of --discovery.
type discoverer struct{ *http.Client }

func discoveryIn(run string) discoverer {
	dial := func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", filepath.Join(run, "discovery/docker.sock"))
	}
	return discoverer{&http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}}
}

// list returns the containers in order, each as "ADDRESS HOST" and with " away" if its host is.
func (d discoverer) list() (got []string, err error) {
	resp, err := d.Get("http://docker/v1.44/containers/json")
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var list []struct {
		Status          string
		Labels          map[string]string
		NetworkSettings struct {
			Networks map[string]struct{ IPAddress string }
		}
	}
	err = json.NewDecoder(resp.Body).Decode(&list)
	for _, c := range list {
		text := c.NetworkSettings.Networks["weave"].IPAddress + " " + c.Labels["weave.peer"]
		if strings.Contains(c.Status, "away") {
			text += " away"
		}
		got = append(got, text)
	}
	slices.Sort(got)
	return got, err
}

func (d discoverer) comesToHave(t *testing.T, want ...string) {
	t.Helper()
	eventually(t, soon, func() error {
		got, err := d.list()
		if err == nil && !slices.Equal(got, want) {
			return fmt.Errorf("discovery lists %q, want %q", got, want)
		}
		return err
	})
}

// events returns the actions of the events from now on.
func (d discoverer) events(t *testing.T) <-chan string {
	t.Helper()
	resp, err := d.Get("http://docker/events")
	must(t, err)
	t.Cleanup(func() { resp.Body.Close() })
	actions := make(chan string, 100)
	go func() {
		defer close(actions)
		for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
			var e struct{ Action string }
			_ = json.Unmarshal(lines.Bytes(), &e) // the action is then empty
			actions <- e.Action
		}
	}()
	return actions
}

// The socket follows the containers of other hosts, and loses none of them when daemons restart.
func TestDiscovery(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	asRootAndUser(t, 3, func(t *testing.T, o operator, l *lab.Lab) {
		two := l.Hosts[1]
		three := l.Hosts[2]
		runDir := o.host.RunDir
		if o.user != nil {
			runDir = o.user.RunDir()
		}
		launch(t, two)
		launch(t, three, two.IP)
		bad(t, o.try("weave launch --discovery=false"), "--no-discovery is about peers")
		if r := o.try("weave launch --discovery weave,porxy " + two.IP); r.RC != 0 || !strings.Contains(r.Stderr, `no network "porxy"`) {
			t.Fatal(r)
		}
		o.prints("weave status 2>&1 | grep -c 'discovery porxy shows nothing'", "1")
		d := discoveryIn(runDir)
		container(t, two, "10.32.1.2/12")
		c := container(t, three, "10.32.1.3/12")
		both := []string{"10.32.1.2 host2", "10.32.1.3 host3"}
		d.comesToHave(t, both...)

		actions := d.events(t)
		fastest := time.Hour
		for range 3 { // a busy machine gets several attempts
			for _, step := range [][2]string{{"detach", "die"}, {"attach", "start"}} {
				run(t, three, step[0], "10.32.1.3/12", c.Name)
				began := time.Now()
				select {
				case got := <-actions:
					fastest = min(fastest, time.Since(began))
					if got != step[1] {
						t.Fatalf("%s gives the event %q", step[0], got)
					}
				case <-time.After(soon):
					t.Fatalf("%s gives no event", step[0])
				}
			}
		}
		if fastest > time.Second {
			t.Errorf("the fastest event took %v", fastest)
		}

		// A new daemon's first answer is whole, even while another host's daemon is down.
		mounted, err := os.Stat(runDir + "/discovery")
		must(t, err)
		restart := func() {
			t.Helper()
			o.does("weave restart")
			if got, err := d.list(); len(got) != len(both) {
				t.Errorf("the first list has %q: %v", got, err)
			}
		}
		restart()
		held, err := net.Dial("unix", three.RunDir+"/weave-api.sock")
		must(t, err)
		_, err = fmt.Fprint(held, "POST /attach HTTP/1.1\r\nHost: weave\r\nContent-Type: application/json\r\nContent-Length: 9\r\n\r\n")
		must(t, err)
		stopped := make(chan lab.Result, 1)
		go func() { stopped <- three.Weave("stop") }() // it waits some seconds for that request, as a shutdown does for Docker
		d.comesToHave(t, both[0], both[1]+" away")
		if len(stopped) > 0 || !strings.Contains(o.does("weave status peers"), "(host3)") {
			t.Error("the container is away only after its daemon has stopped")
		}
		held.Close()
		good(t, <-stopped)
		restart()
		d.comesToHave(t, both[0], both[1]+" away")
		launch(t, three, "--resume")
		d.comesToHave(t, both...)
		if now, err := os.Stat(runDir + "/discovery"); err != nil || !os.SameFile(now, mounted) {
			t.Errorf("the directory is another one: %v", err)
		}

		must(t, os.Remove(runDir+"/discovery/docker.sock"))
		d.comesToHave(t, both...)
		run(t, three, "reset")
		d.comesToHave(t, both[0])

		o.does("weave stop; weave launch --resume --discovery=")
		for _, dir := range []string{runDir, two.RunDir} {
			if _, err := os.Stat(dir + "/discovery/docker.sock"); !os.IsNotExist(err) {
				t.Errorf("there is a socket in %s without the option: %v", dir, err)
			}
		}
		o.does("weave reset")
		if left, _ := filepath.Glob(runDir + "/discovery*"); left != nil {
			t.Errorf("a reset leaves %v", left)
		}
	})
}

// The containers of a host with the previous release are shown, and stay during its upgrade. A wildcard costs that host no name.
func TestDiscoveryBesideEarlierRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	hosts := newLab(t, lab.Config{Hosts: 2}).Hosts
	launch(t, hosts[0], "--discovery", "weave")
	old := hosts[1]
	old.Bin = releaseBinary(t, previousRelease)
	good(t, old.Weave("launch", hosts[0].IP))
	c := container(t, old, "10.32.1.2/12")
	run(t, old, "dns-add", c.Name, "-h", "web.weave.local")
	run(t, hosts[0], "dns-add", "192.0.2.7", "-h", "*.apps")
	run(t, hosts[0], "dns-add", "192.0.2.7", "-h", "proxy")
	resolves(t, c, "proxy.weave.local.", "192.0.2.7")
	resolves(t, c, "_weave-wildcard.apps.weave.local.", "192.0.2.7")
	d := discoveryIn(hosts[0].RunDir)
	d.comesToHave(t, "10.32.1.2 host2")
	actions := d.events(t)
	run(t, old, "stop")
	d.comesToHave(t, "10.32.1.2 host2 away")
	old.Bin = ""
	good(t, old.Weave("launch", "--resume"))
	d.comesToHave(t, "10.32.1.2 host2")
	resolves(t, c, "a.apps.weave.local.", "192.0.2.7")
	run(t, hosts[0], "stop")
	for action := range actions {
		t.Errorf("the upgrade gives the event %q", action)
	}
}

// The socket shows each container of a shared namespace with its own labels, ports and health, and no copy of a single service. Only the
// daemon's owner and the containers that mount the socket can read labels.
func TestEngineDiscovery(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	needs(t, "dockerd", "docker", "podman", "runc", "busybox", "curl", "jq")
	needsDrivers(t)
	all := machines(t, 2)
	one := newPodmanShell(t, all[0], false)
	two := newPodmanShell(t, all[1], false)
	must(t, one.StartDocker(), one.Import("docker", "nginx", idles, "EXPOSE 80"), two.Import("podman", "nginx", idles, "EXPOSE 80"),
		two.Import("podman", "pause"))
	good(t, two.sh("weave launch --runtime=podman"))
	good(t, one.sh("weave launch "+two.Host.IP))
	good(t, two.sh("podman run -d --name early --network weave -l weave.single=true --expose 53/udp -e TOKEN=hush nginx"))

	// This container is older than the socket, so Docker creates the directory.
	good(t, one.sh("docker run -d --name reader --user 65534 --net weave --network-alias '*.apps' -l key=hush -v /run/weave/discovery:/discovery:ro nginx"))
	good(t, one.sh("weave stop; weave launch --resume --discovery weave"))
	good(t, one.sh("docker run -d --name side --net container:reader -l side=1 --health-cmd false --health-interval 1h nginx"))
	good(t, one.sh("docker run -d --name early --net none nginx && docker create --name idle --net weave nginx"))
	good(t, two.sh("podman pod create --name shop --infra-image pause --infra-command 'sleep 1000' --network weave && podman run -d --pod shop --name front -l front=1 nginx"))
	good(t, two.sh("podman run -d --name copy --network weave -l weave.single=true nginx"))
	good(t, one.sh("docker run -d --name copy -l weave=true -l weave.single=true --net none nginx"))
	const ps = `docker -H unix:///run/weave/discovery/docker.sock ps --format '{{.Names}}@{{.Label "weave.peer"}}:{{.Ports}}' `
	for filter, want := range map[string]string{
		"-f name=early":                      "early@host2:53/udp, 80/tcp",
		"-f label=key -f health=none":        "reader@host1:80/tcp",
		"-f label=side -f ancestor=nginx":    "side@host1:80/tcp",
		"-f health=starting":                 "side@host1:80/tcp",
		"-f label=front -f status=running":   "front@host2:80/tcp",
		"-f name=copy":                       "copy@host2:80/tcp",
		"-a -f name=idle -f network=weave":   "",
		"-f health=none -f name=^/shop$ -n1": "shop@host2:",
	} {
		prints(t, "^"+want+"$", one.line, ps+filter)
	}
	prints(t, `^10\.`, two.line, "weave dns-lookup a.apps.weave.local")
	good(t, one.sh("docker exec reader test -w /discovery/docker.sock"))
	bad(t, one.AsUser("stat", "/run/weave/discovery/docker.sock"), "Permission denied")
	bad(t, one.sh("docker -H unix:///run/weave/discovery/docker.sock rm -f early"), "read-only")
	if got := good(t, one.sh("docker -H unix:///run/weave/discovery/docker.sock container inspect early")); strings.Contains(got, "hush") {
		t.Errorf("an inspection shows the environment: %s", got)
	}

	prints(t, `^\["hush",\["80/tcp"\]\]$`, two.line, `weave ps --all-hosts --json reader | jq -c '.[].Containers[] | [.Labels.key, .Ports]'`)
	for _, path := range []string{"labels", "survey", "report", "status", "metrics", "ps", "containers/json"} {
		if got := good(t, one.sh("curl -sS http://127.0.0.1:6784/"+path+" http://127.0.0.1:6782/"+path)); strings.Contains(got, "hush") {
			t.Errorf("/%s shows a label to every user: %s", path, got)
		}
	}
}
