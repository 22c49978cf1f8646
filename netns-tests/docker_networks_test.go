package netnstests

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// addressIn returns a container's address in a network, as Docker reports it.
func addressIn(t *testing.T, m *lab.Machine, network, name string) string {
	t.Helper()
	return good(t, m.Docker("inspect", "-f", fmt.Sprintf("{{(index .NetworkSettings.Networks %q).IPAddress}}", network), name))
}

// tellDocker sends a request directly to dockerd, for cases where the client would use a newer API.
func tellDocker(t *testing.T, m *lab.Machine, path, body string) {
	t.Helper()
	c := clientOf(m.DockerSocket())
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://docker"+path, strings.NewReader(body))
	must(t, err)
	req.Header.Set("Content-Type", "application/json")
	got, err := c.Do(req)
	must(t, err)
	defer got.Body.Close()
	if text, _ := io.ReadAll(got.Body); got.StatusCode >= 300 {
		t.Fatalf("%s: %d %s", path, got.StatusCode, text)
	}
}

// findsByName waits until one container can ping another by name.
func findsByName(t *testing.T, m *lab.Machine, from, to string) {
	t.Helper()
	eventually(t, settle, func() error {
		if r := m.Inside(from, "ping", "-c1", "-W2", to); r.RC != 0 {
			return fmt.Errorf("%s does not reach %s: %v", from, to, r)
		}
		return nil
	})
}

// listenerOf returns the process that listens at a unix socket.
func listenerOf(t *testing.T, path string) int {
	t.Helper()
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	must(t, err)
	defer unix.Close(fd)
	must(t, unix.Connect(fd, &unix.SockaddrUnix{Name: path}))
	cred, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	must(t, err)
	if cred.Pid <= 0 {
		t.Fatalf("the process at %s is in another PID namespace", path)
	}
	return int(cred.Pid)
}

// gatedRunc stands in for runc. Before it starts a container's program, it creates /run/gate/reached and waits for /run/gate/open.
const gatedRunc = `#!/bin/sh
case " $* " in *" start "*)
	: >/run/gate/reached
	until [ -e /run/gate/open ]; do sleep 0.01; done
esac
exec /run/gate/runc "$@"
`

// findsNameBeforeDaemon checks that a new container's first query succeeds even if the daemon is slow. It suspends the daemon just before
// runc starts the program, when Docker has made its last call to the driver and has not yet reported the container. The daemon goes on
// once the query waits in its queue.
func findsNameBeforeDaemon(t *testing.T, m *lab.Machine, name string) {
	must(t, os.Mkdir(m.Path("/run/gate"), 0o755))
	must(t, lab.WriteProgram(m.Path("/run/gate/gated"), []byte(gatedRunc)))
	runc := good(t, m.Run("sh", "-ec", "runc=$(command -v runc); cp $runc /run/gate/runc; mount --bind /run/gate/gated $runc; echo $runc"))
	defer func() { good(t, m.Run("umount", "--lazy", runc)) }()
	pid := listenerOf(t, m.ProxySocket())
	result := make(chan lab.Result, 1)
	go func() {
		result <- m.Docker("run", "--rm", "--net", "weave", lab.ImageName, "ping", "-c1", "-W20", name)
	}()
	await := func(check func() error) {
		t.Helper()
		eventually(t, settle, func() error {
			if len(result) > 0 {
				t.Fatalf("the container has not waited for the daemon: %v", <-result)
			}
			return check()
		})
	}
	await(func() error {
		_, err := os.Stat(m.Path("/run/gate/reached"))
		return err
	})
	must(t, unix.Kill(pid, unix.SIGSTOP))
	resume := sync.OnceValue(func() error { return unix.Kill(pid, unix.SIGCONT) })
	defer resume()
	await(func() error {
		if state := processState(fmt.Sprint("/proc/", pid)); state != "T" {
			return fmt.Errorf("the daemon is in the state %s", state)
		}
		return nil
	})
	must(t, os.WriteFile(m.Path("/run/gate/open"), nil, 0o644))
	await(func() error {
		r := m.Run("sh", "-c", "cat /proc/$(pgrep -x ping)/net/netfilter/nfnetlink_queue")
		var number, reader, waiting int
		if _, _ = fmt.Sscan(r.Stdout, &number, &reader, &waiting); waiting == 0 {
			return fmt.Errorf("no query of the container waits for the daemon: %v", r)
		}
		return nil
	})
	must(t, resume())
	good(t, <-result)
}

// Containers of `docker run --net=weave` on two hosts reach each other by name, without a flag or the proxy.
func TestDockerNetworks(t *testing.T) {
	area.In(t, area.Docker, area.Further, area.Race)
	t.Parallel()
	ms := dockers(t, 2)
	one, two := ms[0], ms[1]
	good(t, one.Docker("run", "-d", "--name", "web", "--net", "weave", "--network-alias", "shop", lab.ImageName))
	addr := addressIn(t, one, "weave", "web")
	if got := address(t, one, "web"); got != addr {
		t.Errorf("weave ps has %s, docker inspect %s", got, addr)
	}
	names(t, two, "web", addr)
	names(t, two, "shop", addr)
	for _, name := range []string{"web", "shop", "web.weave.local"} { // must work at the first attempt
		good(t, two.Docker("run", "--rm", "--net", "weave", lab.ImageName, "ping", "-c1", "-W5", name))
	}
	t.Run("slow daemon", func(t *testing.T) { findsNameBeforeDaemon(t, two, "shop") })
	good(t, two.Docker("run", "-d", "--name", "db", "--net", "weave", "--hostname", "store.weave.local", lab.ImageName))
	findsByName(t, one, "web", "store.weave.local")
	t.Run("addresses", func(t *testing.T) {
		good(t, two.Docker("run", "-d", "--name", "fixed", "--net", "weave", "--ip", "10.32.7.7", lab.ImageName))
		if got := shown(t, two, "fixed"); !strings.Contains(got, " 10.32.7.7/12") {
			t.Errorf("weave ps: %s", got)
		}
		findsByName(t, one, "web", "fixed")
		bad(t, one.Docker("run", "--rm", "--net", "weave", "--ip", "10.32.7.7", lab.ImageName, "true"), "address 10.32.7.7")
		bad(t, one.Docker("run", "--rm", "--net", "weave", "--ip", addr, lab.ImageName, "true"), "address "+addr)
		bad(t, one.Docker("run", "--rm", "--net", "weave", "--ip", "192.0.2.1", lab.ImageName, "true"), "192.0.2.1")
		good(t, two.Docker("rm", "-f", "fixed"))
		good(t, two.Docker("run", "--rm", "--net", "weave", "--ip", "10.32.7.7", lab.ImageName, "true"))
	})
	t.Run("mac", func(t *testing.T) { // newer clients send the MAC in a field that this engine does not know
		const body = `{"Image":"` + lab.ImageName + `","MacAddress":"02:11:22:33:44:55","HostConfig":{"NetworkMode":"weave"}}`
		tellDocker(t, two, "/v1.41/containers/create?name=mac", body)
		good(t, two.Docker("start", "mac"))
		if got := shown(t, two, "mac"); !strings.HasPrefix(got, "02:11:22:33:44:55 ") {
			t.Errorf("weave ps: %s", got)
		}
		good(t, two.Docker("rm", "-f", "mac"))
	})
	t.Run("connect", func(t *testing.T) {
		good(t, one.Docker("run", "-d", "--name", "late", "--net", "none", lab.ImageName))
		good(t, one.Docker("network", "disconnect", "none", "late"))
		good(t, one.Docker("network", "connect", "--alias", "latecomer", "weave", "late"))
		names(t, two, "latecomer", addressIn(t, one, "weave", "late"))
		findsByName(t, two, "db", "late")
		good(t, one.Docker("network", "disconnect", "weave", "late"))
		names(t, two, "latecomer", "")
		if got := good(t, one.Docker("exec", "late", "ip", "-o", "link")); strings.Contains(got, "ethwe") {
			t.Errorf("it still has %s", got)
		}
		good(t, one.Docker("rm", "-f", "late"))
	})
	t.Run("published", func(t *testing.T) {
		good(t, one.Docker("run", "-d", "--name", "served", "--net", "weave", "-p", "8080:80", lab.ImageName, "sh", "-c", "while echo hello | nc -l -p 80; do :; done"))
		eventually(t, settle, func() error {
			if r := two.Run("sh", "-c", "busybox nc -w2 "+one.Host.IP+" 8080 </dev/null"); !strings.Contains(r.Stdout, "hello") {
				return fmt.Errorf("the published port: %v", r)
			}
			return nil
		})
		good(t, one.Docker("rm", "-f", "served"))
	})
	t.Run("restarts", func(t *testing.T) {
		same := func(how string) {
			t.Helper()
			if got := addressIn(t, one, "weave", "web"); got != addr {
				t.Errorf("after %s web has %s, not %s", how, got, addr)
			}
			names(t, two, "shop", addr)
			findsByName(t, two, "db", "web")
		}
		good(t, one.Docker("restart", "-t", "0", "web"))
		same("docker restart")
		good(t, one.Weave("stop"))
		good(t, one.Weave("launch", two.Host.IP))
		same("a restart of weave")
		if r := one.Docker("run", "--rm", "--net", "weave", "--ip", addr, lab.ImageName, "true"); r.RC == 0 {
			t.Errorf("%s was given away again", addr)
		}
	})
}

// Docker waits a long time for each network whose driver is gone. So `weave stop` removes the networks that no container uses, and launch
// restores them. The other networks stay, for containers that start later.
func TestDockerNetworksWithoutDaemon(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	good(t, m.Docker("network", "create", "-d", "weavemesh", "--label", "of=shop", "idle"))
	good(t, m.Docker("run", "-d", "--name", "db", "--net", "weave", lab.ImageName))
	good(t, m.Docker("stop", "-t", "0", "db"))
	good(t, m.Docker("run", "-d", "--name", "web", "--net", "weave", lab.ImageName))
	freed := addressIn(t, m, "weave", "web")
	good(t, m.Weave("stop"))
	// Docker would wait 15 seconds for each unanswered call to the driver.
	began := time.Now()
	good(t, m.Docker("rm", "-f", "web"))
	bad(t, m.Docker("start", "db"), "weave does not run on this host")
	if took := time.Since(began); took > 10*time.Second {
		t.Errorf("without a daemon Docker took %v", took)
	}
	if got := good(t, m.Docker("network", "ls", "--filter", "driver=weavemesh", "--format", "{{.Name}}")); got != "weave" {
		t.Errorf("networks without a driver: %s", got)
	}
	good(t, m.Weave("launch"))
	good(t, m.Docker("start", "db"))
	names(t, m, "db", addressIn(t, m, "weave", "db"))
	if got := good(t, m.Docker("network", "inspect", "-f", "{{.Labels.of}}", "idle")); got != "shop" {
		t.Errorf("the network came back with the label %q", got)
	}
	good(t, m.Docker("rm", "-f", "db"))
	good(t, m.Docker("run", "--rm", "--net", "weave", "--ip", freed, lab.ImageName, "true"))
	good(t, m.Weave("stop"))
	if got := good(t, m.Run("ls", "/run/docker/plugins")); got != "" {
		t.Errorf("left behind: %s", got)
	}
	if r := m.Run("pgrep", "-x", "weave"); r.RC == 0 {
		t.Errorf("a process is left though Docker has no network of ours: %v", r)
	}
	good(t, m.Weave("launch"))
	good(t, m.Docker("run", "-d", "--name", "web", "--net", "weave", lab.ImageName))
	good(t, m.Weave("reset"))
	began = time.Now()
	good(t, m.Docker("rm", "-f", "web"))
	good(t, m.Docker("network", "rm", "weave"))
	if took := time.Since(began); took > 10*time.Second {
		t.Errorf("after a reset Docker took %v", took)
	}
	eventually(t, settle, func() error {
		if r := m.Run("pgrep", "-x", "weave"); r.RC == 0 {
			return fmt.Errorf("a process is left after a reset: %v", r)
		}
		return nil
	})
}

// A network created on one host appears on the other with its subnet and labels, with or without an explicit subnet.
func TestDockerNetworksEverywhere(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	ms := dockers(t, 2)
	one, two := ms[0], ms[1]
	there := func(name, want string) {
		t.Helper()
		eventually(t, settle, func() error {
			r := two.Docker("network", "inspect", "-f", "{{(index .IPAM.Config 0).Subnet}} {{.Labels.of}} {{.Driver}}", name)
			if got := strings.TrimSpace(r.Stdout); got != want {
				return fmt.Errorf("the other host has %q, not %q", got, want)
			}
			return nil
		})
	}
	good(t, one.Docker("network", "create", "-d", "weavemesh", "--subnet", "10.9.0.0/24", "--label", "of=shop", "front"))
	there("front", "10.9.0.0/24 shop weavemesh")
	good(t, one.Docker("network", "create", "-d", "weavemesh", "back"))
	there("back", good(t, one.Docker("network", "inspect", "-f", "{{(index .IPAM.Config 0).Subnet}}", "back"))+" <no value> weavemesh")
	bad(t, two.Docker("network", "create", "-d", "weavemesh", "back"), "already exists")
	good(t, two.Proxied("network", "create", "-d", "weavemesh", "back")) // succeeds once: this client only wants the network to exist
	bad(t, two.Proxied("network", "create", "-d", "weavemesh", "back"), "already exists")
	for _, network := range []string{"front", "back"} {
		t.Run(network, func(t *testing.T) {
			for i := range 3 {
				good(t, one.Docker("run", "-d", "--net", network, "--name", fmt.Sprintf("a%d%s", i, network), lab.ImageName))
				good(t, two.Docker("run", "-d", "--net", network, "--name", fmt.Sprintf("b%d%s", i, network), lab.ImageName))
			}
			findsByName(t, one, "a0"+network, "b2"+network)
			findsByName(t, two, "b0"+network, "a2"+network)
			taken := addressIn(t, one, network, "a1"+network)
			bad(t, two.Docker("run", "--rm", "--net", network, "--ip", taken, lab.ImageName, "true"), taken+" is in use")
		})
	}
	bad(t, one.Docker("network", "create", "-d", "weavemesh", "--ipam-driver", "weavemesh", "--subnet", "10.9.0.0/16", "wide"), "overlaps 10.9.0.0/24 of the network front")
	bad(t, one.Docker("network", "rm", "front"), "has active endpoints")
	good(t, one.Run("sh", "-c", "docker rm -f $(docker ps -aq)"))
	good(t, two.Run("sh", "-c", "docker rm -f $(docker ps -aq)"))
	eventually(t, settle, func() error {
		one.Docker("network", "rm", "front")
		if r := two.Docker("network", "inspect", "front"); r.RC == 0 {
			return fmt.Errorf("it is still there: %v", r)
		}
		return nil
	})
}

// Containers of two networks do not reach each other, on one host or two, whatever addresses they give themselves, and do not learn
// each other's names.
func TestDockerNetworksApart(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	ms := dockers(t, 2)
	one, two := ms[0], ms[1]
	good(t, one.Docker("network", "create", "-d", "weavemesh", "--subnet", "10.9.0.0/24", "front"))
	good(t, one.Docker("network", "create", "-d", "weavemesh", "--subnet", "10.10.0.0/24", "back"))
	eventually(t, settle, func() error {
		if r := two.Docker("network", "inspect", "front", "back"); r.RC != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	start := func(m *lab.Machine, network, name string) {
		t.Helper()
		good(t, m.Docker("run", "-d", "--cap-add", "NET_ADMIN", "--net", network, "--name", name, lab.ImageName))
	}
	start(one, "front", "web")
	start(two, "front", "web2")
	start(one, "back", "db")
	start(two, "back", "db2")
	start(two, "weave", "common")
	findsByName(t, one, "web", "web2")
	findsByName(t, two, "db2", "db")
	// A container cannot reach another network even with an address from that network's subnet.
	good(t, one.Docker("exec", "web", "sh", "-c", "ip addr add 10.10.0.200/24 dev $(ip -o link | grep -o 'ethwe[0-9]*' | head -1)"))
	for _, c := range []struct {
		m    *lab.Machine
		name string
		net  string
	}{{one, "db", "back"}, {two, "db2", "back"}, {two, "common", "weave"}} {
		if r := one.Docker("exec", "web", "ping", "-c1", "-W1", addressIn(t, c.m, c.net, c.name)); r.RC == 0 {
			t.Errorf("web reaches %s: %v", c.name, r)
		}
		if r := one.Docker("exec", "web", "nslookup", c.name); r.RC == 0 {
			t.Errorf("web learns of %s: %v", c.name, r)
		}
	}
	names(t, one, "common", addressIn(t, two, "weave", "common")) // the host can resolve it
}

// IPv6 networks work like IPv4 ones: they span hosts, resolve names and are isolated, on the kernel path and in user space.
func TestDockerNetworksIPv6(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	ms := dockers(t, 2)
	one, two := ms[0], ms[1]
	for _, path := range []string{"kernel", "user space"} {
		t.Run(path, func(t *testing.T) {
			if path == "user space" {
				for i, m := range ms {
					good(t, m.Weave("stop"))
					good(t, m.Weave("launch", "--no-fastdp", ms[1-i].Host.IP))
				}
			}
			good(t, one.Docker("network", "create", "-d", "weavemesh", "--ipv6", "--subnet", "10.9.0.0/24", "--subnet", "fd00:9::/64", "front"))
			good(t, one.Docker("network", "create", "-d", "weavemesh", "--ipv6", "--ipam-driver", "weavemesh", "--subnet", "fd00:10::/64", "back"))
			eventually(t, settle, func() error {
				if r := two.Docker("network", "inspect", "front", "back"); r.RC != 0 {
					return fmt.Errorf("%v", r)
				}
				return nil
			})
			six := func(m *lab.Machine, network, name string) string {
				t.Helper()
				good(t, m.Docker("run", "-d", "--cap-add", "NET_ADMIN", "--net", network, "--name", name, lab.ImageName))
				return good(t, m.Docker("inspect", "-f", fmt.Sprintf("{{(index .NetworkSettings.Networks %q).GlobalIPv6Address}}", network), name))
			}
			web, web2, db := six(one, "front", "web"), six(two, "front", "web2"), six(two, "back", "db")
			six(one, "back", "db2")
			for _, c := range []struct {
				m        *lab.Machine
				from, to string
			}{{one, "web", "web2"}, {two, "web2", "web"}, {one, "db2", "db"}, {one, "web", web2}, {two, "web2", web}, {one, "db2", db}} {
				eventually(t, settle, func() error {
					if r := c.m.Inside(c.from, "ping6", "-c1", "-W2", c.to); r.RC != 0 {
						return fmt.Errorf("%s does not reach %s: %v", c.from, c.to, r)
					}
					return nil
				})
			}
			good(t, one.Docker("exec", "web", "sh", "-c", "ip addr add fd00:10::5/64 dev $(ip -o link | grep -o 'ethwe[0-9]*' | head -1)"))
			if r := one.Docker("exec", "web", "ping6", "-c1", "-W2", db); r.RC == 0 {
				t.Errorf("web reaches another network: %v", r)
			}
			for _, m := range ms {
				good(t, m.Run("sh", "-c", "docker rm -f $(docker ps -aq)"))
			}
			for _, network := range []string{"front", "back"} {
				eventually(t, settle, func() error {
					one.Docker("network", "rm", network)
					if r := two.Docker("network", "inspect", network); r.RC == 0 {
						return fmt.Errorf("it is still there: %v", r)
					}
					return nil
				})
			}
		})
	}
}

// A policy selects containers of Docker networks by name, alias, label and address, on the default network and in separate networks.
func TestDockerNetworksPolicy(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	ms := dockers(t, 2)
	one, two := ms[0], ms[1]
	good(t, one.Docker("network", "create", "-d", "weavemesh", "--ipv6", "--subnet", "10.9.0.0/24", "--subnet", "fd00:9::/64", "front"))
	eventually(t, settle, func() error {
		if r := two.Docker("network", "inspect", "front"); r.RC != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	for _, network := range []string{"weave", "front"} {
		t.Run(network, func(t *testing.T) {
			start := func(m *lab.Machine, name string, flags ...string) string {
				t.Helper()
				good(t, m.Docker(append(append([]string{"run", "-d", "--net", network, "--name", name}, flags...), lab.ImageName)...))
				return addressIn(t, m, network, name)
			}
			start(one, "web")
			start(one, "other")
			start(two, "guest")
			db := start(two, "db", "--label", "tier=data", "--network-alias", "store")
			asks := func(from string, passes bool) {
				t.Helper()
				m := one
				if from == "guest" {
					m = two
				}
				eventually(t, settle, func() error {
					for _, ping := range []string{"ping", "ping6"} {
						if network == "weave" && ping == "ping6" {
							continue
						}
						if r := m.Inside(from, ping, "-c1", "-W1", "db"); (r.RC == 0) != passes {
							return fmt.Errorf("%s to db should pass: %v, but %v", from, passes, r)
						}
					}
					return nil
				})
			}
			asks("web", true)
			for _, to := range []string{"name db", "name store", "label tier=data", "subnet " + db + ",fd00:9::/64"} {
				good(t, one.Policy("group web name web\ngroup db "+to+"\nallow web -> db\ndeny * -> db\ndefault allow\n"))
				asks("other", false)
				asks("guest", false)
				asks("web", true)
				good(t, two.Weave("policy", "clear"))
				asks("other", true)
				asks("guest", true)
			}
			for _, m := range ms {
				good(t, m.Run("sh", "-c", "docker rm -f $(docker ps -aq)"))
			}
		})
	}
}

// A container with a static address is reachable again at once after it restarts or moves to another host, despite cached neighbour
// entries.
func TestDockerNetworksFindRestartedContainers(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	ms := dockers(t, 2, "--bridge=none", "--iptables=false")
	good(t, ms[0].Docker("network", "create", "-d", "weavemesh", "--subnet", "10.9.0.0/24", "front"))
	for _, m := range ms {
		eventually(t, settle, func() error { // until host2 has learned of the network
			if r := m.Docker("run", "-d", "--net", "front", "--name", "asks", lab.ImageName); r.RC != 0 {
				m.Docker("rm", "-f", "asks")
				return fmt.Errorf("%v", r)
			}
			return nil
		})
	}
	start := func(m *lab.Machine) {
		eventually(t, soon, func() error { // until both hosts know that the address is free
			if r := m.Docker("run", "-d", "--name", "db", "--net", "front", "--ip", "10.9.0.77", lab.ImageName); r.RC != 0 {
				m.Docker("rm", "-f", "db")
				return fmt.Errorf("%v", r)
			}
			return nil
		})
	}
	reached := func(after string) {
		t.Helper()
		for i, m := range ms {
			began := time.Now()
			eventually(t, settle, func() error {
				if r := m.Docker("exec", "asks", "ping", "-c1", "-W1", "10.9.0.77"); r.RC != 0 {
					return fmt.Errorf("%v", r)
				}
				return nil
			})
			if took := time.Since(began); took > 5*time.Second {
				t.Errorf("after %s host%d reaches the container in %v", after, i+1, took)
			}
		}
	}
	start(ms[0])
	reached("the start")
	good(t, ms[0].Docker("restart", "-t", "0", "db"))
	reached("a restart")
	for _, move := range []struct{ from, to *lab.Machine }{{ms[0], ms[1]}, {ms[1], ms[0]}} {
		good(t, move.from.Docker("rm", "-f", "db"))
		start(move.to)
		reached("a move")
	}
}

// Containers keep their static addresses and their names across restarts of dockerd and of the host.
func TestDockerNetworksOfRestartedHost(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	ms := dockers(t, 2, "--live-restore", "--bridge=none", "--iptables=false")
	one, two := ms[0], ms[1]
	good(t, one.Docker("network", "create", "-d", "weavemesh", "--subnet", "10.9.0.0/24", "front"))
	for _, c := range [][]string{{"web", "weave", "10.32.7.7"}, {"db", "front", "10.9.0.77"}} {
		good(t, one.Docker("run", "-d", "--restart", "always", "--name", c[0], "--net", c[1], "--ip", c[2], lab.ImageName))
	}
	eventually(t, settle, func() error {
		if r := two.Docker("run", "-d", "--net", "front", "--name", "asks", lab.ImageName); r.RC != 0 {
			two.Docker("rm", "-f", "asks")
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	same := func(how string) {
		t.Helper()
		eventually(t, settle, func() error {
			for _, c := range [][]string{{"web", "weave", "10.32.7.7"}, {"db", "front", "10.9.0.77"}} {
				r := one.Docker("inspect", "-f", fmt.Sprintf("{{.State.Running}} {{(index .NetworkSettings.Networks %q).IPAddress}}", c[1]), c[0])
				if got := strings.TrimSpace(r.Stdout); got != "true "+c[2] {
					return fmt.Errorf("after %s %s is %q", how, c[0], got)
				}
			}
			return nil
		})
		names(t, two, "web", "10.32.7.7")
		findsByName(t, two, "asks", "db")
		bad(t, two.Docker("run", "--rm", "--net", "front", "--ip", "10.9.0.77", lab.ImageName, "true"), "10.9.0.77 is in use")
	}
	same("the start")
	must(t, one.KillDocker(), one.StartDocker("--live-restore", "--bridge=none", "--iptables=false"))
	same("a restart of dockerd")
	must(t, one.Crash(), one.Boot())
	good(t, one.Weave("launch", two.Host.IP))
	began := time.Now()
	must(t, one.StartDocker("--live-restore", "--bridge=none", "--iptables=false"))
	if took := time.Since(began); took > 12*time.Second {
		t.Errorf("dockerd took %v to start beside its driver", took)
	}
	same("a restart of the host")
}
