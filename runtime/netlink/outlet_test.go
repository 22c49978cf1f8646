package netlink

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/firewall"
)

// An outletRig is a host with a container that is attached, and has an interface on Docker's gateway bridge.
type outletRig struct {
	*Host
	target runtime.Target
	in     *namespace
	want   runtime.Outlet
}

func newOutletRig(t *testing.T) *outletRig {
	if _, err := exec.LookPath("nft"); err != nil {
		skip.Because(t, "nft is missing")
	}
	r := &outletRig{Host: host(t)}
	r.target = resolved(t, r.Host, newNamespace(t))
	r.in = inside(t, r.target.Path)
	r.want = runtime.Outlet{Addresses: addrs("10.2.1.1", "fd00:1::1"), Ports: []runtime.PublishedPort{{Proto: "udp", Port: 7000, HostPort: 7001}}}
	attach(t, r.Host, attachment(r.target, "10.2.1.1/24", "fd00:1::1/64"))
	expose(t, r.Host, nil)
	bridge := &vnl.Bridge{Name: runtime.GatewayBridge}
	must(t, r.ns.LinkAdd(bridge))
	port := &vnl.Veth{Name: "veth1", MasterIndex: bridge.Index, PeerName: "eth0", PeerNamespace: vnl.NsFd(r.in.FD())}
	must(t, r.ns.LinkAdd(port))
	must(t, r.ns.LinkSetUp(port))
	addAddress(t, r.ns, runtime.GatewayBridge, "10.63.240.1/20")
	addAddress(t, r.in, "eth0", "10.63.240.2/20")
	addRoute(t, r.in, "eth0", site("0.0.0.0/0", "10.63.240.1"))
	must(t, r.ns.SetSysctl("net/ipv6/conf/all/forwarding", "0"))
	return r
}

// fit fits the outlet, and returns its IPv6 address.
func (r *outletRig) fit(t *testing.T) (got netip.Addr) {
	t.Helper()
	must(t, r.FitDockerOutlet(r.target, r.want, func(a netip.Addr) error {
		got = a
		if !a.IsValid() {
			return r.PassGateway(false, nil, 0)
		}
		return r.PassGateway(true, runtime.GatewayForwardings(a, r.want.Ports), 0)
	}))
	return got
}

// runNft runs a script of nft in a namespace.
func runNft(t *testing.T, s *namespace, script string) string {
	t.Helper()
	var out []byte
	cmd := exec.Command("nft", "-a", "-f", "-")
	cmd.Stdin = strings.NewReader(script)
	err := s.Do(func() (err error) {
		out, err = cmd.CombinedOutput()
		return err
	})
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

// dockersChains are the chains that dockerd has before it has a network with IPv6.
const dockersChains = `
add table ip6 filter; add chain ip6 filter FORWARD { type filter hook forward priority 0; }
add chain ip6 filter DOCKER; add chain ip6 filter DOCKER-USER; add rule ip6 filter FORWARD jump DOCKER-USER
`

// A UDP client that was refused reaches the server that starts later, wherever that listens.
func TestOutletPorts(t *testing.T) {
	r := newOutletRig(t)
	runNft(t, r.ns, dockersChains)
	v6 := r.fit(t).String()
	for to, servers := range map[string][]string{"10.63.240.2": {"0.0.0.0", "10.2.1.1", "10.63.240.2"}, v6: {"::", "fd00:1::1", v6}} {
		for _, at := range servers {
			t.Run(at, func(t *testing.T) {
				var client *net.UDPConn
				must(t, r.ns.Do(func() (err error) {
					client, err = net.DialUDP("udp", nil, &net.UDPAddr{IP: net.ParseIP(to), Port: 7000})
					return err
				}))
				defer client.Close()
				must(t, client.SetDeadline(time.Now().Add(timeout)))
				_, err := client.Write([]byte("early"))
				must(t, err)
				if _, err := client.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNREFUSED) {
					t.Fatalf("without a server: %v", err)
				}
				server := listenUDP(t, r.in, at)
				_, err = client.Write([]byte("question"))
				must(t, err)
				_, from, err := server.ReadFromUDP(nil)
				must(t, err)
				_, err = server.WriteToUDP([]byte("answer"), from)
				must(t, err)
				receives(t, client, "answer")
			})
		}
	}
}

// The container's table is written once, loads from a saved ruleset, costs no shortcuts, and goes with the last network.
func TestOutletTable(t *testing.T) {
	r := newOutletRig(t)
	for port := range uint16(20000) {
		r.want.Ports = append(r.want.Ports, runtime.PublishedPort{Proto: "udp", Port: 1 + port})
	}
	r.fit(t)
	r.want.Ports = r.want.Ports[:1]
	r.fit(t)
	const list = "list table inet weave-outlet"
	saved := runNft(t, r.in, list)
	r.fit(t)
	if now := runNft(t, r.in, list); now != saved {
		t.Errorf("written again:\n%s\nwas:\n%s", now, saved)
	}
	runNft(t, r.in, "delete table inet weave-outlet\n"+saved)
	if foreign, err := firewall.ForeignRules(r.in.NS); foreign != "" || err != nil {
		t.Errorf("foreign rules: %q, %v", foreign, err)
	}
	r.want = runtime.Outlet{}
	r.fit(t)
	if left := runNft(t, r.in, "list tables"); strings.Contains(left, "outlet") {
		t.Errorf("left: %s", left)
	}
}

// IPv6 comes only where Docker filters it. It opens no chain but Docker's, and goes with the container's last IPv6 network.
func TestOutletIPv6(t *testing.T) {
	r := newOutletRig(t)
	forwarding := func() string { return readSysctl(t, r.ns, "net/ipv6/conf/all/forwarding") }
	if got := r.fit(t); got.IsValid() || forwarding() != "0" {
		t.Fatalf("without Docker's rules: address %v, forwarding %v", got, forwarding())
	}
	runNft(t, r.ns, dockersChains+"add table inet own; add chain inet own fw { type filter hook forward priority 0; policy drop; }")
	runNft(t, r.ns, "add chain ip6 filter FORWARD { policy drop; }")
	r.want.MTU = 1400
	if got := r.fit(t); got.String() != "fd6b:19c4:e783::a3f:f002" || forwarding() != "6783" {
		t.Fatalf("address %v, forwarding %v", got, forwarding())
	}
	for name, want := range map[string]string{"ip6 filter FORWARD": "to outlets", "inet weave transit": "no router for ::/0"} {
		if chain := runNft(t, r.ns, "list chain "+name); !strings.Contains(chain, want) {
			t.Errorf("%s lacks %s: %s", name, want, chain)
		}
	}
	if chain := runNft(t, r.ns, "list chain inet own fw"); strings.Contains(chain, "outlets") {
		t.Errorf("the administrator's chain: %s", chain)
	}
	if routes, _ := r.in.defaultRoutes(); len(routes) != 2 || routes[0].MTU != 1400 || routes[1].MTU != 1400 {
		t.Errorf("default routes: %+v", routes)
	}
	runNft(t, r.ns, "flush ruleset\n"+runNft(t, r.ns, "list ruleset"))

	r.want.Addresses = r.want.Addresses[:1]
	got := r.fit(t)
	routes, _ := r.in.defaultRoutes()
	if rules := runNft(t, r.ns, "list ruleset"); got.IsValid() || len(routes) != 1 || strings.Contains(rules, "fd6b:") {
		t.Errorf("without IPv6: address %v, routes %v, rules %s", got, routes, rules)
	}
	if readSysctl(t, r.in, "net/ipv6/conf/eth0/disable_ipv6") != "1" {
		t.Error("the outlet keeps a link-local address")
	}
}

// Docker's chain is opened also if it has no jump to DOCKER-USER, as for IPv6 on Docker 20.10.
func TestOutletIPv6WithoutUsersChain(t *testing.T) {
	r := newOutletRig(t)
	runNft(t, r.ns, "add table ip6 filter; add chain ip6 filter DOCKER; add chain ip6 filter FORWARD { type filter hook forward priority 0; policy drop; }")
	r.fit(t)
	if chain := runNft(t, r.ns, "list chain ip6 filter FORWARD"); !strings.Contains(chain, "from outlets") || !strings.Contains(chain, "to outlets") {
		t.Errorf("the chain drops the outlets' packets: %s", chain)
	}
}

// A bridge without IPv6 that replaces the gateway bridge is reported.
func TestOutletOnOtherBridge(t *testing.T) {
	r := newOutletRig(t)
	runNft(t, r.ns, dockersChains)
	bridge, err := r.ns.LinkByName(runtime.GatewayBridge)
	must(t, err)
	must(t, errors.Join(r.ns.LinkSetDown(bridge), r.ns.LinkSetName(bridge, "proxy")))
	err = r.FitDockerOutlet(r.target, r.want, func(netip.Addr) error { return nil })
	if err == nil || !strings.Contains(err.Error(), "sees IPv6 clients as 10.63.240.1") {
		t.Errorf("got %v", err)
	}
	r.want.Addresses = r.want.Addresses[:1]
	r.fit(t)
}

// The rules on the host and those in the container each keep a neighbour from a container with published ports.
func TestOutletStaysApart(t *testing.T) {
	r := newOutletRig(t)
	bridge, err := r.ns.LinkByName(runtime.GatewayBridge)
	must(t, err)
	other := inside(t, newNamespace(t))
	port := &vnl.Veth{Name: "veth2", MasterIndex: bridge.Attrs().Index, PeerName: "eth0", PeerNamespace: vnl.NsFd(other.FD())}
	must(t, r.ns.LinkAdd(port))
	must(t, r.ns.LinkSetUp(port))
	addAddress(t, other, "eth0", "10.63.240.3/20")
	server := listenUDP(t, r.in, "0.0.0.0")
	client := listenUDP(t, other, "0.0.0.0")
	arrives := func(wait time.Duration) bool {
		_, err := client.WriteToUDPAddrPort([]byte{1}, netip.MustParseAddrPort("10.63.240.2:7000"))
		must(t, errors.Join(err, server.SetDeadline(time.Now().Add(wait))))
		_, err = server.Read(make([]byte, 1))
		return err == nil
	}
	if !arrives(timeout) {
		t.Fatal("nothing arrives without the rules")
	}
	for name, flushed := range map[string]*namespace{"host": r.ns, "container": r.in} {
		must(t, r.ns.Do(func() error { return FitOutlet(r.target.Path, r.want) }))
		runNft(t, flushed, "flush ruleset\n"+runNft(t, flushed, "list ruleset"))
		runNft(t, flushed, "flush ruleset")
		if arrives(100 * time.Millisecond) {
			t.Errorf("a packet arrives without the rules of the %s", name)
		}
	}
}

// A connection that Docker's proxy has accepted stays with it.
func TestOutletKeepsConnections(t *testing.T) {
	r := newOutletRig(t)
	runNft(t, r.ns, dockersChains)
	addAddress(t, r.ns, "lo", "fd99::1/128")
	var proxy net.Listener
	var client net.Conn
	until(t, "a listener", func() bool {
		return r.ns.Do(func() (err error) {
			proxy, err = net.Listen("tcp6", "[fd99::1]:7001")
			return err
		}) == nil
	})
	defer proxy.Close()
	must(t, r.ns.Do(func() (err error) {
		client, err = net.DialTimeout("tcp6", proxy.Addr().String(), timeout)
		return err
	}))
	defer client.Close()
	accepted, err := proxy.Accept()
	must(t, err)
	defer accepted.Close()
	r.want.Ports[0].Proto = "tcp"
	r.fit(t)
	_, err = client.Write([]byte{1})
	must(t, errors.Join(err, accepted.SetDeadline(time.Now().Add(timeout))))
	_, err = accepted.Read(make([]byte, 1))
	must(t, err)
}

func TestRefusalsOfFirewall(t *testing.T) {
	r := newOutletRig(t)
	runNft(t, r.ns, dockersChains+`add rule ip6 filter DOCKER-USER ip6 saddr fd00:42::/60 counter drop
table ip filter {
	chain DOCKER-USER {
		ip saddr 10.99.0.2 ip daddr 172.22.1.0/24 tcp dport 25 counter reject
		ip saddr != 172.22.2.0/24 drop
		ip saddr 172.22.3.0/24 accept
	}
}`)
	want := "[{DOCKER-USER 10.99.0.2/32 true} {DOCKER-USER 172.22.1.0/24 false} {DOCKER-USER fd00:42::/60 true}]"
	if got := fmt.Sprint(r.Refusals()); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	both := []netip.Prefix{netip.MustParsePrefix("172.22.1.9/24"), netip.MustParsePrefix("fd00:42::9/64")}
	must(t, r.PassHostLinks([]runtime.HostLink{{Segment: 1, Addresses: both, Forwards: true}}))
	want = "[{DOCKER-USER 10.99.0.2/32 true} {DOCKER-USER fd00:42::/60 true}]"
	if got := fmt.Sprint(r.Refusals()); got != want {
		t.Errorf("with the host in both networks: got %s, want %s", got, want)
	}
}

// The host reaches an outlet at once, although it remembers the MAC address of an earlier one with the same addresses.
func TestOutletReplacesAnother(t *testing.T) {
	r := newOutletRig(t)
	addAddress(t, r.ns, runtime.GatewayBridge, "fd00:9::1/64")
	addAddress(t, r.in, "eth0", "fd00:9::2/64")
	bridge, err := r.ns.LinkByName(runtime.GatewayBridge)
	must(t, err)
	outlet := addrs("10.63.240.2", "fd00:9::2")
	for _, a := range outlet { // permanent, so that neither time nor an announcement corrects it
		must(t, r.ns.NeighSet(&vnl.Neigh{LinkIndex: bridge.Attrs().Index, IP: a.AsSlice(), HardwareAddr: bridgeMAC, State: vnl.NUD_PERMANENT}))
	}
	must(t, r.ns.Do(func() error { return FitOutlet(r.target.Path, r.want) }))
	client := listenUDP(t, r.ns, "::")
	for _, a := range outlet {
		server := listenUDP(t, r.in, a.String())
		_, err := client.WriteToUDPAddrPort([]byte{1}, netip.AddrPortFrom(a, 7000))
		must(t, errors.Join(err, server.SetDeadline(time.Now().Add(timeout))))
		if _, err := server.Read(make([]byte, 1)); err != nil {
			t.Errorf("nothing arrives at %s: %v", a, err)
		}
	}
}
