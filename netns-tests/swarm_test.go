package netnstests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// plugins creates machines with Docker, and a directory with the plugin built from the binary under test.
func plugins(t *testing.T, n int) (dir string, all []*lab.Machine) {
	t.Helper()
	needs(t, "dockerd", "docker", "busybox")
	all = machines(t, n)
	for _, m := range all {
		must(t, m.StartDocker(), m.Import("docker", lab.ImageName, idles))
	}
	return pluginDir(t), all
}

func pluginDir(t *testing.T) (dir string) {
	t.Helper()
	bin, err := lab.Binary()
	must(t, err)
	dir, err = os.MkdirTemp("/var/tmp", "weave-plugin-")
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	cmd := exec.Command("bash", "../scripts/plugin.sh")
	cmd.Env = append(os.Environ(), "OUT="+dir+"/dist/plugin", "ARCHES=amd64", "PROGRAM="+bin, "NOTICES=/dev/null", "VERSION=test", "SOURCE_DATE_EPOCH=1")
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return dir
}

// enable installs and enables the plugin on a machine.
func enable(t *testing.T, m *lab.Machine, dir string, settings ...string) {
	t.Helper()
	good(t, m.Docker("plugin", "create", "weave/net", filepath.Join(dir, "dist/plugin/amd64")))
	if len(settings) > 0 {
		good(t, m.Docker(append([]string{"plugin", "set", "weave/net"}, settings...)...))
	}
	good(t, m.Docker("plugin", "enable", "weave/net"))
}

// upgrade replaces a machine's plugin with the same one, from a read-only registry of static files on that machine.
func upgrade(t *testing.T, m *lab.Machine, dir string) {
	t.Helper()
	const script = `set -e
cd "$1"
of=registry/v2/weave/net
mkdir -p $of/blobs $of/manifests
blob() { at=$(sha256sum "$1" | cut -d' ' -f1); size=$(stat -c %s "$1"); mv "$1" "$of/blobs/sha256:$at"; }
tar -C dist/plugin/amd64/rootfs -cf layer .
content=$(sha256sum layer | cut -d' ' -f1)
gzip -1n layer
blob layer.gz
layers="[{\"mediaType\":\"application/vnd.docker.image.rootfs.diff.tar.gzip\",\"digest\":\"sha256:$at\",\"size\":$size}]"
sed "1s/{/{\"rootfs\": {\"type\": \"layers\", \"diff_ids\": [\"sha256:$content\"]},/" dist/plugin/amd64/config.json >config
blob config
type=application/vnd.docker.distribution.manifest.v2+json
echo "{\"schemaVersion\":2,\"mediaType\":\"$type\",\"config\":{\"mediaType\":\"application/vnd.docker.plugin.v1+json\",\"digest\":\"sha256:$at\",\"size\":$size},\"layers\":$layers}" >manifest
cp manifest "$of/manifests/next.v2"
blob manifest
cp "$of/blobs/sha256:$at" "$of/manifests/sha256:$at.v2"
mv "$of/manifests/sha256:$at.v2" "$of/manifests/sha256:$at"
echo ".v2:$type" >httpd.conf
busybox httpd -p 127.0.0.1:5000 -h registry -c "$PWD/httpd.conf"
docker plugin upgrade --skip-remote-check --grant-all-permissions weave/net 127.0.0.1:5000/weave/net:next.v2
docker plugin enable weave/net`
	good(t, m.Run("sh", "-c", script, "sh", dir))
}

// join creates a swarm whose manager is the first machine.
func join(t *testing.T, all []*lab.Machine) {
	t.Helper()
	good(t, all[0].Docker("swarm", "init", "--advertise-addr", all[0].Host.IP))
	token := good(t, all[0].Docker("swarm", "join-token", "-q", "worker"))
	for _, m := range all[1:] {
		good(t, m.Docker("swarm", "join", "--token", token, "--advertise-addr", m.Host.IP, all[0].Host.IP+":2377"))
	}
}

// swarm creates swarm nodes with weave's plugin.
func swarm(t *testing.T, n int) []*lab.Machine {
	t.Helper()
	dir, all := plugins(t, n)
	for _, m := range all {
		enable(t, m, dir, "WEAVE_PASSWORD=something long enough", "EXTRA_ARGS=--no-fastdp")
	}
	join(t, all)
	return all
}

// answering is the command of the tests' tasks. It serves the host name, and continues for a while after it is told to stop.
const answering = "trap 'sleep 2; exit' TERM; (while :; do hostname | nc -l -p 80; done) & while :; do sleep 0.1; done"

// replicas waits until a service has the given number of tasks, and returns their nodes.
func replicas(t *testing.T, manager *lab.Machine, service string, n int) map[string]int {
	t.Helper()
	var on map[string]int
	eventually(t, settle, func() error {
		r := manager.Docker("service", "ps", service, "--filter", "desired-state=running", "--format", "{{.Node}} {{.CurrentState}} {{.Error}}")
		on = map[string]int{}
		running := 0
		for line := range strings.Lines(r.Stdout) {
			if f := strings.Fields(line); len(f) > 1 && f[1] == "Running" {
				on[f[0]]++
				running++
			}
		}
		if running != n {
			return fmt.Errorf("%s has %d of %d tasks: %v", service, running, n, r)
		}
		return nil
	})
	return on
}

// service creates a service whose tasks run answering.
func service(t *testing.T, manager *lab.Machine, name, network string, tasks int, more ...string) {
	t.Helper()
	args := append([]string{"service", "create", "-d", "--no-resolve-image", "--stop-grace-period", "6s", "--name", name, "--network", network, "--replicas", fmt.Sprint(tasks)}, more...)
	good(t, manager.Docker(append(args, lab.ImageName, "sh", "-c", answering)...))
	replicas(t, manager, name, tasks)
}

// answered waits until the given number of a service's tasks have answered a container.
func answered(t *testing.T, m *lab.Machine, from, service string, tasks int) {
	t.Helper()
	heard := map[string]bool{}
	eventually(t, settle, func() error {
		r := m.Docker("exec", from, "sh", "-c", "for i in 1 2 3 4 5; do nc -w2 "+service+" 80 </dev/null; done")
		for _, name := range strings.Fields(r.Stdout) {
			heard[name] = true
		}
		if len(heard) < tasks {
			return fmt.Errorf("%s hears %d of %d tasks of %s: %v", from, len(heard), tasks, service, r)
		}
		return nil
	})
}

// resolved lists the addresses that a container gets for a name.
func resolved(m *lab.Machine, from, name string) []string {
	var out []string
	for line := range strings.Lines(m.Docker("exec", from, "nslookup", name).Stdout) {
		if a, ok := strings.CutPrefix(line, "Address: "); ok {
			out = append(out, strings.TrimSpace(a))
		}
	}
	return out
}

// Tests swarm services on two nodes that have only the plugin installed.
func TestDockerSwarm(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	ms := swarm(t, 2)
	one, two := ms[0], ms[1]
	good(t, one.Docker("network", "create", "-d", "weave/net:latest", "--attachable", "front"))
	good(t, one.Docker("network", "create", "-d", "weave/net:latest", "--attachable", "back"))
	service(t, one, "web", "front", 4)
	service(t, one, "robin", "front", 2, "--endpoint-mode", "dnsrr", "--publish", "mode=host,target=80,published=8080")
	service(t, one, "db", "back", 2)
	if on := replicas(t, one, "web", 4); on["host1"] != 2 || on["host2"] != 2 {
		t.Errorf("its tasks are on %v", on)
	}
	for _, m := range ms {
		good(t, m.Docker("run", "-d", "--name", "asks", "--net", "front", lab.ImageName))
		for name, n := range map[string]int{"web": 1, "tasks.web": 4, "robin": 2, "tasks.robin": 2} {
			if got := resolved(m, "asks", name); len(got) != n {
				t.Errorf("host%d: %s is %v, not %d addresses", m.Host.Index, name, got, n)
			}
		}
		answered(t, m, "asks", "web", 4)
		answered(t, m, "asks", "robin", 2)
		if got := good(t, m.Weave("status")); !strings.Contains(got, "Connections: 1 (1 established)") || !strings.Contains(got, "Encryption: enabled") {
			t.Errorf("weave status on the host: %s", got)
		}
		if r := m.Run("sh", "-c", "busybox nc -w2 "+m.Host.IP+" 8080 </dev/null"); len(strings.TrimSpace(r.Stdout)) != 12 {
			t.Errorf("the port that robin publishes on host%d: %v", m.Host.Index, r)
		}
	}
	t.Run("apart", func(t *testing.T) {
		if r := two.Docker("exec", "asks", "timeout", "1", "nslookup", "db"); strings.Contains(r.Stdout, "Name:") { // Docker forwards the query upstream
			t.Errorf("a name of another network is known: %v", r)
		}
		good(t, two.Docker("run", "-d", "--name", "other", "--net", "back", "--cap-add", "NET_ADMIN", lab.ImageName))
		answered(t, two, "other", "db", 2)
		inside := addressIn(t, two, "front", "asks")
		good(t, two.Docker("exec", "other", "sh", "-c", "ip addr add "+inside[:strings.LastIndex(inside, ".")]+".200/24 dev ethwe0"))
		if r := two.Docker("exec", "other", "ping", "-c1", "-W1", inside); r.RC == 0 {
			t.Errorf("a container reaches another network: %v", r)
		}
		good(t, two.Docker("rm", "-f", "other"))
	})
	t.Run("update", func(t *testing.T) { // no request fails
		asked := make(chan lab.Result, 1)
		go func() {
			asked <- two.Docker("exec", "asks", "sh", "-c", "until [ -e /updated ]; do nc -w2 web 80 </dev/null || echo FAILED; sleep 0.1; done")
		}()
		good(t, one.Docker("service", "update", "-d", "--no-resolve-image", "--update-parallelism", "2", "--env-add", "NEW=1", "web"))
		prints(t, "^completed$", one.Docker, "service", "inspect", "-f", "{{.UpdateStatus.State}}", "web")
		good(t, two.Docker("exec", "asks", "touch", "/updated"))
		answers := strings.Fields(good(t, <-asked))
		heard := map[string]int{}
		for _, name := range answers {
			heard[name]++
		}
		if heard["FAILED"] > 0 {
			t.Errorf("%d of %d connections failed", heard["FAILED"], len(answers))
		}
		if len(heard) < 6 {
			t.Errorf("%d tasks answered, want at least 6 of the 4 old and 4 new ones", len(heard))
		}
	})
	t.Run("return", func(t *testing.T) { // a node fails and comes back
		must(t, two.Crash())
		answered(t, one, "asks", "web", 2)
		must(t, two.Boot(), two.StartDocker())
		eventually(t, settle, func() error { // "update out of sequence" says that the swarm has changed the service meanwhile
			if r := one.Docker("service", "scale", "-d", "web=6"); r.RC != 0 {
				return fmt.Errorf("%v", r)
			}
			return nil
		})
		if on := replicas(t, one, "web", 6); on["host2"] == 0 {
			t.Errorf("tasks are on %v", on)
		}
		answered(t, one, "asks", "web", 6)
	})
}

// The stack in docs/swarm.md works on two nodes as the page shows.
func TestDockerSwarmPage(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	const page = "../docs/swarm.md"
	dir, ms := plugins(t, 2)
	must(t, os.WriteFile(filepath.Join(dir, "stack.yaml"), []byte(codeBlock(t, page, "yaml")), 0o644))
	for _, m := range ms {
		must(t, m.Import("docker", "busybox"))
	}
	commands := commandsOf(t, page)
	if len(commands) < 8 {
		t.Errorf("%s shows only %d commands", page, len(commands))
	}
	for _, c := range commands {
		if strings.HasPrefix(c.command, "docker stack ") { // a swarm finds a new plugin slowly, but a new node's plugins at once
			join(t, ms)
		}
		if r := typedOn(ms[c.host], dir, c.command); r.RC != 0 || r.Err != nil || c.prints != "" && r.Stdout != c.prints {
			t.Fatalf("%s:%d: %v\nwant %q", page, c.line, r, c.prints)
		}
	}
	if on := replicas(t, ms[0], "shop_web", 4); len(on) != 2 {
		t.Errorf("its tasks are on %v", on)
	}
	prints(t, `224\.0\.0\.0/4 dev eth0`, ms[1].Run, "sh", "-c", "docker exec $(docker ps -q -l -f name=shop_web) ip route")
}

// The plugin uses the host's daemon if there is one, and reports problems to the client that starts a container.
func TestDockerSwarmOnHostWithWeave(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	dir, ms := plugins(t, 1)
	m := ms[0]
	enable(t, m, dir)
	join(t, ms)
	good(t, m.Docker("network", "create", "-d", "weave/net:latest", "--attachable", "early"))
	bad(t, m.Docker("run", "--rm", "--net", "early", lab.ImageName, "true"), "docker plugin set weave/net WEAVE_PASSWORD=")
	good(t, m.Weave("launch"))
	reenable := func() {
		t.Helper()
		good(t, m.Docker("plugin", "disable", "-f", "weave/net"))
		good(t, m.Docker("plugin", "enable", "weave/net"))
	}
	reenable()
	good(t, m.Docker("network", "create", "-d", "weave/net:latest", "--attachable", "front"))
	good(t, m.Docker("run", "-d", "--name", "first", "--net", "front", lab.ImageName))
	bad(t, m.Docker("plugin", "disable", "weave/net"), "in use")
	good(t, m.Docker("plugin", "disable", "-f", "weave/net"))
	if n := strings.Count(m.Log(), "weave starts"); n != 1 {
		t.Errorf("the host's daemon has started %d times", n)
	}
	upgrade(t, m, dir)
	good(t, m.Docker("run", "--rm", "--net", "front", lab.ImageName, "ping", "-c1", "-W5", "first"))

	refused := func(why string, options ...string) {
		t.Helper()
		eventually(t, settle, func() error { // the previous network disappears some time after its removal
			if r := m.Docker(append(append([]string{"network", "create", "-d", "weave/net:latest", "--attachable"}, options...), "wrong")...); r.RC != 0 {
				return fmt.Errorf("%v", r)
			}
			return nil
		})
		bad(t, m.Docker("run", "--rm", "--net", "wrong", lab.ImageName, "true"), why)
		eventually(t, settle, func() error { // the swarm must first notice that the network is unused
			if r := m.Docker("network", "rm", "wrong"); r.RC != 0 {
				return fmt.Errorf("%v", r)
			}
			return nil
		})
	}
	refused("overlaps 10.32.0.0/12", "--subnet", "10.32.7.0/24")
	refused("without --opt works.weave.shared", "--opt", "works.weave.shared")

	good(t, m.Weave("stop"))
	bad(t, m.Docker("run", "--rm", "--net", "front", lab.ImageName, "true"), "weave does not run on this host")
	good(t, m.Weave("launch"))
	good(t, m.Docker("run", "--rm", "--net", "front", lab.ImageName, "ping", "-c1", "-W5", "first"))

	// The plugin answers Docker until a daemon that starts has opened its socket. The swarm then gives the address to another container.
	good(t, m.Docker("run", "-d", "--name", "second", "--net", "front", lab.ImageName))
	address := good(t, m.Docker("inspect", "-f", "{{.NetworkSettings.Networks.front.IPAddress}}", "second"))
	socket := m.Path("/run/weave/swarm.sock")
	must(t, os.Rename(socket, socket+".later"))
	good(t, m.Docker("rm", "-f", "second"))
	must(t, os.Rename(socket+".later", socket))
	prints(t, `^$`, m.Run, "sh", "-c", returnedInterfaces)
	succeeds(t, m.Docker, "run", "--rm", "--net", "front", "--ip", address, lab.ImageName, "ping", "-c1", "-W5", "first")

	// With the host's state, the plugin needs no password to start a daemon.
	good(t, m.Weave("stop"))
	reenable()
	good(t, m.Docker("run", "--rm", "--net", "front", lab.ImageName, "ping", "-c1", "-W5", "first"))
}
