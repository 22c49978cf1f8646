package netnstests

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// subnetOf waits until a machine's Docker has a network, and returns its subnet.
func subnetOf(t *testing.T, m *lab.Machine, network string) string {
	t.Helper()
	return succeeds(t, m.Docker, "network", "inspect", "-f", "{{(index .IPAM.Config 0).Subnet}}", network)
}

// Networks created without a subnet get distinct subnets, the same on all hosts.
func TestDockerNetworksChooseSubnets(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	ms := dockers(t, 2)
	one, two := ms[0], ms[1]
	create := func(m *lab.Machine, flags string) lab.Result {
		return m.Docker(words("network create -d weavemesh %s", flags)...)
	}
	good(t, create(one, "first"))
	taken := subnetOf(t, two, "first")
	id := good(t, create(two, "second"))
	good(t, two.Docker("run", "--rm", "--net", id, lab.ImageName, "true"))
	if got := subnetOf(t, one, "second"); got == taken {
		t.Errorf("both networks have %s", got)
	}
	bad(t, create(two, "--subnet "+taken+" third"), "of the network first")
	if r := two.Run("ip", "route", "get", netip.MustParsePrefix(taken).Addr().Next().String()); strings.Contains(r.Stdout, "weave") {
		t.Errorf("the host's traffic for that subnet is diverted: %v", r)
	}

	// While the hosts are disconnected, both Dockers choose the same subnets in the same order.
	good(t, two.Weave("stop"))
	good(t, two.Weave("launch", "--no-discovery", "--port", "7000"))
	for _, flags := range []string{"left", "both", "--ipam-driver weavemesh ours"} {
		good(t, create(one, flags))
	}
	for _, flags := range []string{"both", "right", "--ipam-driver weavemesh ours"} {
		good(t, create(two, flags))
	}
	prints(t, "ours", two.Weave, "status", "networks")
	good(t, two.Weave("connect", one.Host.IP+":6783"))
	for _, m := range ms {
		prints(t, `^NETWORK.*(\n.* none){6}$`, m.Weave, "status", "networks")
	}
	for _, name := range []string{"left", "right", "both", "ours"} {
		subnet := good(t, one.Weave("report", "-f", `{{range .Networks}}{{if eq .Name "`+name+`"}}{{index .Subnets 0}}{{end}}{{end}}`))
		for _, m := range ms {
			prints(t, subnet, m.Docker, "network", "inspect", name)
		}
		good(t, one.Docker("run", "-d", "--name", "in-"+name, "--net", name, lab.ImageName))
		succeeds(t, two.Docker, "run", "--rm", "--net", name, lab.ImageName, "ping", "-c1", "-W2", "in-"+name)
	}
}

// Commands and options that work with Docker's own networks, or did with Weave Net's.
func TestDockerNetworksHabits(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	ms := dockers(t, 2, "--bip=172.17.0.7/16")
	one, two := ms[0], ms[1]
	create := func(flags string) lab.Result { return one.Docker(words("network create -d weavemesh %s", flags)...) }
	start := func(m *lab.Machine, flags string) lab.Result {
		return m.Docker(words("run -d %s %s", flags, lab.ImageName)...)
	}
	t.Run("prune", func(t *testing.T) {
		for i := range 8 {
			good(t, create(fmt.Sprint("n", i)))
		}
		subnetOf(t, two, "n7")
		good(t, one.Docker("network", "prune", "-f"))
		good(t, create("later")) // once both hosts have this network, they have also processed the prune
		for _, m := range ms {
			prints(t, "^later\nweave$", m.Docker, "network", "ls", "--filter", "driver=weavemesh", "--format", "{{.Name}}")
		}
	})
	t.Run("docker-bridge-ip", func(t *testing.T) {
		prints(t, `^172\.17\.0\.7$`, one.Weave, "docker-bridge-ip")
		good(t, one.Weave("dns-add", "192.0.2.1", "-h", "printer.weave.local"))
		good(t, start(one, "--name asks --dns 172.17.0.7"))
		prints(t, `192\.0\.2\.1`, one.Docker, "exec", "asks", "nslookup", "printer.weave.local")
		good(t, one.Weave("attach", "asks"))
		prints(t, `192\.0\.2\.1`, one.Docker, "exec", "asks", "nslookup", "printer.weave.local")
	})
	t.Run("swarm leave", func(t *testing.T) {
		good(t, start(two, "--name stays --net weave"))
		good(t, two.Docker("network", "connect", "later", "stays"))
		join(t, ms[1:])
		good(t, two.Docker("swarm", "leave", "-f"))
		prints(t, "^2$", two.Docker, "exec", "stays", "grep", "-c", "ethwe", "/proc/net/dev")
	})
	t.Run("names after a disconnect", func(t *testing.T) {
		good(t, start(one, "--name other --net later"))
		findsByName(t, two, "stays", "other")
		good(t, two.Docker("network", "disconnect", "weave", "stays"))
		findsByName(t, two, "stays", "other")
	})
	t.Run("rename", func(t *testing.T) { // as compose replaces a container
		good(t, one.Proxied("run", "-d", "--name", "web", lab.ImageName))
		id := good(t, one.Proxied("create", "--name", "web-next", lab.ImageName))
		good(t, one.Proxied("rename", "web", "web-old"))
		good(t, one.Proxied("rename", "web-next", "web"))
		good(t, one.Proxied("start", "web"))
		names(t, two, "web", address(t, one, "web"))
		names(t, two, "web-old", address(t, one, "web-old"))
		names(t, two, "web-next", "")
		bin, err := lab.Binary()
		must(t, err)
		prints(t, id[:12]+` +web `, one.Run, "script", "-qec", bin+" ps", "/dev/null")
		prints(t, id[:12]+" ", one.Weave, "ps")
	})
	t.Run("aux-address", func(t *testing.T) {
		good(t, create("--ipam-driver weavemesh --subnet 10.9.0.0/29 --aux-address a=10.9.0.4 --aux-address b=10.9.0.5 --aux-address c=10.9.0.6 small"))
		subnetOf(t, two, "small")
		good(t, one.Weave("stop")) // a start frees the addresses that no container has
		good(t, one.Weave("launch", two.Host.IP))
		for _, m := range []*lab.Machine{one, two, two} {
			bad(t, start(m, "--rm --net small --ip 10.9.0.5"), "10.9.0.5 is reserved")
			if got := addressIn(t, m, "small", good(t, start(m, "--net small"))); got > "10.9.0.3" {
				t.Errorf("a container got %s", got)
			}
		}
		bad(t, start(one, "--rm --net small"), "all addresses of 10.9.0.0/29 are in use")
	})
	t.Run("subnet of the range", func(t *testing.T) {
		good(t, create("--ipam-driver weavemesh --subnet 10.40.0.0/16 -o works.weave.shared n"))
		good(t, create("--ipam-driver weavemesh --subnet 10.32.0.0/16 -o works.weave.shared low"))
		subnetOf(t, two, "low")
		for i, m := range ms {
			if got := addressIn(t, m, "n", good(t, start(m, fmt.Sprint("--net n --name n", i)))); !strings.HasPrefix(got, "10.40.") {
				t.Errorf("a container of the network got %s", got)
			}
			if got := addressIn(t, m, "weave", good(t, start(m, "--net weave"))); strings.HasPrefix(got, "10.40.") || strings.HasPrefix(got, "10.32.") {
				t.Errorf("a container of the default network got %s", got)
			}
		}
		findsByName(t, one, "n0", "n1")
		good(t, start(two, "--net low --name low"))
		good(t, one.Docker("network", "connect", "low", "n0"))
		good(t, one.Docker("restart", "-t", "0", "n0"))
		findsByName(t, one, "n0", "n1")
		findsByName(t, one, "n0", "low")
	})
	t.Run("multicast option", func(t *testing.T) {
		routes := func(name, want string) {
			t.Helper()
			shown(t, one, name)
			prints(t, want, one.Docker, "exec", name, "sh", "-c", "ip route | grep ^224 | wc -l")
		}
		bad(t, create("-o works.weave.multicast=perhaps quiet"), "is true or false")
		bad(t, create("-o com.docker.network.driver.mtu=big quiet"), "an MTU is a number")
		bad(t, create("-o mut=1200 quiet"), "did you mean mtu?")
		bad(t, create("--ipam-driver weavemesh --ipam-opt size=24 quiet"), "leave out --ipam-opt size")
		good(t, create("-o works.weave.multicast=false quiet"))
		routes(good(t, start(one, "--net quiet")), "0")
		proxied := good(t, one.Proxied("run", "-d", lab.ImageName))
		good(t, one.Weave("stop"))
		good(t, one.Weave("launch", "--no-multicast-route", two.Host.IP))
		routes(good(t, start(one, "--net weave")), "1")
		routes(proxied, "1")
		good(t, one.Proxied("restart", "-t", "0", proxied))
		routes(proxied, "0")
	})
	t.Run("dead host", func(t *testing.T) {
		theirs := addressIn(t, two, "n", "n1")
		must(t, two.Crash())
		prints(t, "unreachable", one.Weave, "status", "ipam")
		bad(t, start(one, "--rm --net n --ip "+theirs), "(host2) is not reachable; see 'weave status ipam'")
	})
}

// A container that cannot start without other hosts fails with an error that says so.
func TestDockerNetworksWithoutPeers(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	ms := machines(t, 2)
	m := ms[0]
	must(t, m.StartDocker(), m.Import("docker", lab.ImageName))
	good(t, m.Weave("launch", ms[1].Host.IP))
	started := m.Docker("run", "--rm", "--net", "weave", lab.ImageName, "true")
	bad(t, started, "there is no address yet: the peers have to agree")
	bad(t, started, ms[1].Host.IP+" does not answer: run 'weave launch' there")
	if strings.Contains(started.Stderr, "once weave runs") || strings.Contains(started.Stderr, "weave remove") {
		t.Errorf("a remedy that does not apply: %v", started)
	}
	const request = `{"Container":"c","Interface":"eth0","AddressOnly":true,"Wait":1000000000}` // as the CNI and Podman plugins send it
	if r := posted(m, "/endpoint", request); !strings.Contains(r.Stdout, "there is no address yet: the peers have to agree") {
		t.Error(r)
	}
}

// Containers with a restart policy run after a boot in which dockerd came before weave.
func TestDockerNetworksBeforeWeave(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	good(t, m.Docker(words("run -d --restart always --name web --net weave --ip 10.32.7.7 %s", lab.ImageName)...))
	good(t, m.Docker(words("run -d --restart unless-stopped --name idle --net weave %s", lab.ImageName)...))
	good(t, m.Docker("stop", "-t", "0", "idle"))
	must(t, m.Crash(), m.Boot())
	_ = m.StartDocker() // dockerd waits longer for the driver than the lab waits for dockerd
	eventually(t, 5*time.Minute, func() error { return m.Docker("version").Err })
	prints(t, "^exited$", m.Docker, "inspect", "-f", "{{.State.Status}}", "web")
	good(t, m.Weave("launch"))
	names(t, m, "web", "10.32.7.7")
	prints(t, "^web$", m.Docker, "ps", "--format", "{{.Names}}")
	prints(t, "could not restart without weave.*web", m.Weave, "log")
}
