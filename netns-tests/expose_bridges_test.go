package netnstests

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// onBridge makes a bridge with the subnets 172.20.N.0/24 and fd20:N::/64, and returns a container that routes through the host.
func onBridge(t *testing.T, h *lab.Host, bridge string, n int) *lab.NS {
	t.Helper()
	c, err := h.NewContainer()
	must(t, err)
	port, v4, v6 := fmt.Sprint("veth", n), fmt.Sprintf("172.20.%d.", n), fmt.Sprintf("fd20:%d::", n)
	must(t, lab.Bridge(h.NS, bridge, 1500), h.Sysctl("net/ipv6/conf/"+bridge+"/accept_dad", "0"))
	must(t, lab.Veth(h.NS, port, c.NS, "eth0", 1500), lab.Enslave(h.NS, port, bridge))
	must(t, h.AddAddr(bridge, v4+"1/24"), h.AddAddr(bridge, v6+"1/64"), c.AddAddr("eth0", v4+"2/24"), c.AddAddr("eth0", v6+"2/64"))
	for _, gateway := range []string{v4 + "1", v6 + "1"} {
		system(t, c.NS, "ip", "route", "add", "default", "via", gateway)
		reaches(t, c.NS, gateway)
	}
	return c.NS
}

// allCutOff checks that none of the namespaces reaches any of the addresses.
func allCutOff(t *testing.T, from map[string]*lab.NS, addrs ...string) {
	t.Helper()
	var all sync.WaitGroup
	for bridge, n := range from {
		for _, addr := range addrs {
			all.Go(func() {
				if _, err := n.Ping(addr, 56, 400*time.Millisecond); err == nil {
					t.Errorf("a container on %s reaches %s", bridge, addr)
				}
			})
		}
	}
	all.Wait()
}

// The bridges of engines lead only to exported ports, even if they are created while no daemon runs. Other bridges lead into the network
// if --route-from has their subnets.
func TestEngineBridges(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	var lans []*lab.NS
	for i, name := range []string{"br0", "br-lan", "vmbr0"} {
		lans = append(lans, onBridge(t, h, name, 100+i))
	}
	launch(t, h, "--route-from", "172.20.0.0/16,fd20::/16")
	db, ip := attached(t, h)
	addrs := []string{ip, v6Of(t, db, ip)}
	gateway := strings.TrimSpace(run(t, h, "expose"))
	gateway6, _, _ := strings.Cut(strings.Fields(run(t, h, "ps", "weave:expose"))[3], "/")
	for _, via := range []string{gateway, gateway6} {
		system(t, db.NS, "ip", "route", "add", "default", "via", via)
	}
	echo, err := db.EchoTCP(":80")
	must(t, err)
	defer echo.Close()
	run(t, h, "service", "export", "8080", ip+":80")
	run(t, h, "stop")

	engines := map[string]*lab.NS{}
	for i, name := range []string{"docker0", "docker_gwbridge", "br-0123456789ab", "podman0", "podman12", "cni-podman1", "weaveout"} {
		engines[name] = onBridge(t, h, name, 1+i)
	}
	check := func() {
		t.Helper()
		for _, addr := range addrs {
			for _, lan := range lans {
				reaches(t, lan, addr)
			}
		}
		for n := 1; n <= len(engines); n++ { // replies pass
			reaches(t, db.NS, fmt.Sprintf("172.20.%d.2", n))
		}
		reaches(t, db.NS, "fd20:2::2")
		for _, c := range engines {
			must(t, c.AskTCP(net.JoinHostPort(h.IP, "8080"), []byte("hello"), soon))
		}
		allCutOff(t, engines, addrs...)
	}
	check()
	launch(t, h, "--resume")
	run(t, h, "expose", "--without-masquerade")
	check()

	for i, command := range []string{"iptables", "ip6tables"} {
		system(t, h.NS, words("%s -t mangle -A FORWARD -i podman0 -o weave -j MARK --set-mark 6783", command)...)
		reaches(t, engines["podman0"], addrs[i])
	}
	delete(engines, "podman0")
	allCutOff(t, engines, addrs...)
}

// fetches returns the command that prints a page, and gives up soon.
func fetches(url string) []string { return []string{"timeout", "2", "wget", "-qO-", url} }

// Docker's containers do not get round the policy or the separation of networks through an exposed host.
func TestDockerBridges(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "curl")
	m := dockers(t, 1, "--bip", "172.17.0.1/16")[0]
	good(t, m.Docker(append(words("run -d --name db --net weave"), podmanServes("data")...)...))
	good(t, m.Docker("run", "-d", "--name", "edge", "--net", "weave", lab.ImageName))
	db := "http://" + addressIn(t, m, "weave", "db")
	good(t, m.Weave("expose"))
	good(t, m.Weave("service", "export", "8080", "db:80"))
	exported := "http://" + m.Host.IP + ":8080"
	good(t, m.Policy("group edge name edge\ngroup db name db\ndeny edge -> db\ndefault allow\n"))
	prints(t, "data", m.Run, "curl", "-sm2", db)

	// curl binds its socket to the interface, which needs no capability.
	pid := good(t, m.Docker("inspect", "-f", "{{.State.Pid}}", "edge"))
	outlet := strings.Fields(good(t, m.Inside("edge", "ip", "route", "show", "default")))[4]
	curl := words("nsenter -t %s -n curl -sm2 --interface %s", pid, outlet)
	prints(t, "data", m.Run, append(curl, exported)...)
	if r := m.Run(append(curl, db)...); r.RC == 0 {
		t.Errorf("edge gets round the policy: %v", r)
	}

	closed := func(name string) {
		t.Helper()
		if r := m.Inside(name, fetches(db)...); r.RC == 0 {
			t.Errorf("%s reaches db: %v", name, r)
		}
		prints(t, "data", m.Docker, append([]string{"exec", name}, fetches(exported)...)...)
	}
	for name, options := range map[string]string{"separate": "-d weave", "usual": "", "custom": "-o com.docker.network.bridge.name=shop0"} {
		good(t, m.Docker(words("network create %s %s", options, name)...))
		good(t, m.Docker("run", "-d", "--name", name, "--net", name, lab.ImageName))
		closed(name)
	}

	must(t, m.PauseDocker(true))
	good(t, m.Weave("stop"))
	good(t, m.Run("nft", "delete table inet weave")) // as after a boot
	good(t, m.Weave("launch", "--route-from", "0.0.0.0/0"))
	rules := good(t, m.Run("nft", "list table inet weave"))
	must(t, m.PauseDocker(false))
	if !strings.Contains(rules, `iifname "shop0" oifname "weave"`) {
		t.Errorf("before Docker answers, the rules are\n%s", rules)
	}

	for _, name := range []string{"separate", "usual", "custom"} {
		closed(name) // whatever sources are named
	}

	good(t, m.Run(words("iptables -t mangle -A FORWARD -i shop0 -o weave -j MARK --set-mark 6783")...))
	prints(t, "data", m.Docker, append([]string{"exec", "custom"}, fetches(db)...)...)
}

// The same holds for Podman's containers.
func TestPodmanBridges(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	m := podmans(t, 1)[0]
	good(t, m.Weave("stop"))
	good(t, m.Weave("launch", "--resume", "--route-from", "0.0.0.0/0")) // which does not include the engine's bridges
	good(t, m.Podman(words("network create -d weave weave")...))
	good(t, m.Podman(append(words("run -d --name db --network weave -p 8081:80"), podmanServes("data")...)...))
	db := "http://" + podmanAddress(t, m, "db", "weave")
	outlet, _, _ := strings.Cut(strings.Fields(good(t, m.Podman(words("exec db ip -4 -o addr show ethout")...)))[3], "/")
	good(t, m.Weave("expose"))
	good(t, m.Weave("service", "export", "8080", "db:80"))
	prints(t, "data", m.Run, "curl", "-sm2", db)
	prints(t, "data", m.Run, "curl", "-sm2", "http://"+m.Host.IP+":8081")
	for name, options := range map[string]string{"separate": "-d weave", "usual": "", "custom": "--interface-name shop0"} {
		good(t, m.Podman(words("network create %s %s", options, name)...))
		good(t, m.Podman("run", "-d", "--name", name, "--network", name, lab.ImageName))
		if r := m.Podman(append([]string{"exec", name}, fetches(db)...)...); r.RC == 0 {
			t.Errorf("%s reaches db: %v", name, r)
		}
		prints(t, "data", m.Podman, append([]string{"exec", name}, fetches("http://"+m.Host.IP+":8080")...)...)
	}
	if r := m.Podman(append([]string{"exec", "usual"}, fetches("http://"+outlet)...)...); r.RC == 0 {
		t.Errorf("a container reaches db at its second interface: %v", r)
	}
	prints(t, "data", m.Podman, append([]string{"exec", "usual"}, fetches("http://"+m.Host.IP+":8081")...)...)
}
