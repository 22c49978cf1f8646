package host

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"

	"weave.example/weave/internal/testing/skip"
)

var (
	machine  = netip.MustParseAddr("198.51.100.1") // stands for this machine
	machine6 = netip.MustParseAddr("2001:db8::1")
	standIns = map[netip.Addr]netip.Addr{machine: loopback.Addr(), machine6: netip.IPv6Loopback()}
)

// withEgress returns a host with the egress enabled, and a container whose default routes lead to it.
func withEgress(t testing.TB, limits Limits, cfg EgressConfig) (gateway, container *Host) {
	t.Helper()
	a, b, _ := pair(t, Config{Limits: limits})
	cfg.standIns = standIns
	if err := a.EnableEgress(cfg); err != nil {
		t.Fatal(err)
	}
	routeVia(b, addrA.Addr())
	routeVia(b, addrA6.Addr())
	return a, b
}

// routeVia gives a host that plays a container a default route.
func routeVia(h *Host, gateway netip.Addr) {
	h.stack.AddRoute(tcpip.Route{Destination: netip.PrefixFrom(gateway, 0).Masked(), Gateway: gateway, NIC: nicID})
}

// limit changes the limit per owner.
func (t *tally) limit(each int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.each = each
}

func (t *tally) inUse() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.total
}

func at(a netip.Addr, port uint16) netip.AddrPort { return netip.AddrPortFrom(a, port) }

func TestEgressTCP(t *testing.T) {
	_, c := withEgress(t, Limits{}, EgressConfig{})
	conn, err := c.DialTCP(testContext(t), at(machine, listenReal(t, echo).Port()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	exchange(t, conn, randomBytes(4<<20))
}

// Keep-alives to the source, whose loss ends a connection, begin only after MaxSleep.
func TestEgressLetsSourceSleep(t *testing.T) {
	g, c := withEgress(t, Limits{}, EgressConfig{MaxSleep: time.Hour})
	conn, err := c.DialTCP(testContext(t), at(machine, listenReal(t, echo).Port()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, _ = conn.Write([]byte{1})
	if _, err := conn.Read(make([]byte, 1)); err != nil { // exchange would end the connection
		t.Fatal(err)
	}
	var idle tcpip.KeepaliveIdleOption
	if err := g.egress.Load().stack.RegisteredEndpoints()[0].(tcpip.Endpoint).GetSockOpt(&idle); err != nil || time.Duration(idle) != time.Hour {
		t.Errorf("keep-alives begin after %v: %v", time.Duration(idle), err)
	}
}

func TestEgressTCP6(t *testing.T) {
	l, err := net.Listen("tcp6", "[::1]:0")
	if err != nil {
		skip.Because(t, "this machine has no IPv6: ", err)
	}
	serve(t, l, echo)
	_, c := withEgress(t, Limits{}, EgressConfig{})
	conn, err := c.DialTCP(testContext(t), at(machine6, addrPort(l.Addr()).Port()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	exchange(t, conn, randomBytes(1<<20))
}

func TestEgressUDP(t *testing.T) {
	g, c := withEgress(t, Limits{UDPIdle: shortIdle}, EgressConfig{})
	pc, err := net.ListenPacket("udp4", loopback.String())
	if err != nil {
		t.Fatal(err)
	}
	conn, err := c.DialUDP(testContext(t), at(machine, echoDatagrams(t, pc).Port()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	askDatagram(t, conn, randomBytes(1200))
	askDatagram(t, conn, randomBytes(8000)) // in fragments
	if n := g.egress.Load().udps.inUse(); n > 1 {
		t.Errorf("%d sessions for one client", n)
	}
	eventually(t, "the idle session to end", func() bool { return len(g.egress.Load().stack.RegisteredEndpoints()) == 0 })
	askDatagram(t, conn, []byte("and a new one"))
}

// The egress refuses this machine's and the overlay's addresses, and does so quickly.
func TestEgressRefuses(t *testing.T) {
	open := listenReal(t, echo)
	g, c := withEgress(t, Limits{}, EgressConfig{
		DeniedPorts: []uint16{open.Port()},
		Allow:       func(_, _ string, to netip.AddrPort) bool { return to.Addr() != netip.MustParseAddr("203.0.113.9") },
	})
	g.egress.Load().sources.put(addrB.Addr(), source{owner: "web"})
	for _, to := range []netip.AddrPort{
		at(machine, open.Port()),                   // a denied port
		at(netip.MustParseAddr("203.0.113.9"), 80), // Allow
		at(netip.MustParseAddr("240.0.0.1"), 80),   // reserved
	} {
		if _, _, ok := g.egress.Load().allowed("tcp", addrB.Addr(), to.Addr(), to.Port()); ok {
			t.Fatalf("%v is let through", to)
		}
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		if _, err := c.DialTCP(ctx, to); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("%v: %v, want a refusal", to, err)
		}
		cancel()
	}
	for _, a := range []string{"127.0.0.1", "::1", "0.0.0.0", "::", "169.254.169.254", "fe80::1", "224.0.0.1", "0.1.2.3", "255.255.255.255", "::ffff:127.0.0.1"} {
		e := g.egress.Load()
		e.sources.put(addrB.Addr(), source{owner: "web"})
		if _, to, ok := e.allowed("tcp", addrB.Addr(), netip.MustParseAddr(a), 80); ok {
			t.Errorf("%s is let through to %v", a, to)
		}
	}
	if _, _, ok := g.egress.Load().allowed("tcp", addrB.Addr(), netip.MustParseAddr("10.47.0.1"), 80); ok {
		t.Error("an overlay address is let through")
	}
}

// Clouds serve credentials on addresses of both families. The test checks only the decision and sends nothing.
func TestEgressKeepsFromMetadata(t *testing.T) {
	g, _ := withEgress(t, Limits{}, EgressConfig{})
	e := g.egress.Load()
	e.sources.put(addrB.Addr(), source{owner: "web"})
	for _, c := range []struct {
		addr string
		port uint16
		ok   bool
	}{
		{"fd00:ec2::254", 80, false},
		{"fd00:ec2::23", 80, false},
		{"fd20:ce::254", 80, false},
		{"fd00:c1::a9fe:a9fe", 80, false},
		{"fd00:42::42", 80, false},
		{"fd00:a9fe:a9fe::1", 80, false},
		{"100.100.100.200", 80, false},
		{"168.63.129.16", 80, false},
		{"192.0.0.192", 80, false},
		{"::ffff:168.63.129.16", 32526, false},
		{"64:ff9b::169.254.169.254", 80, false},
		{"64:ff9b::100.100.100.200", 80, false},
		{"168.63.129.16", 53, true}, // Azure's name server
		{"64:ff9b::192.0.2.1", 80, true},
		{"fd00:ec3::254", 80, true},
		{"100.100.100.201", 80, true},
		{"2001:db8::1", 80, true},
	} {
		for _, network := range []string{"tcp", "udp"} {
			if _, _, ok := e.allowed(network, addrB.Addr(), netip.MustParseAddr(c.addr), c.port); ok != c.ok {
				t.Errorf("%s to %s, port %d: %v", network, c.addr, c.port, ok)
			}
		}
	}
	if _, _, ok := e.allowed("icmp", addrB.Addr(), netip.MustParseAddr("fd00:ec2::254"), 0); ok {
		t.Error("a ping is let through")
	}
}

func TestEgressKnowsOwners(t *testing.T) {
	port := listenReal(t, echo).Port()
	var asked string
	g, c := withEgress(t, Limits{}, EgressConfig{
		Owner: func(src netip.Addr, mac net.HardwareAddr) (string, bool) {
			if src == addrB.Addr() {
				asked = mac.String()
				return "web", true
			}
			return "", false
		},
	})
	g.egress.Load().conns.limit(1)
	first, err := c.DialTCP(testContext(t), at(machine, port))
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if asked != c.MAC().String() {
		t.Errorf("asked about %s", asked)
	}
	if _, err := c.DialTCP(testContext(t), at(machine, port)); err == nil || !strings.Contains(err.Error(), "refused") {
		t.Errorf("a second connection of one allowed: %v", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	if _, err := c.DialTCP(ctx, at(machine6, port)); err == nil {
		t.Error("an address that is nobody's was let out")
	}
	first.Close()
	eventually(t, "the slot to be free", func() bool {
		conn, err := c.DialTCP(testContext(t), at(machine, port))
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
}

func TestEgressPassesRefusalOn(t *testing.T) {
	_, c := withEgress(t, Limits{}, EgressConfig{})
	l, err := net.Listen("tcp4", loopback.String())
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	if _, err := c.DialTCP(testContext(t), at(machine, addrPort(l.Addr()).Port())); err == nil || !strings.Contains(err.Error(), "refused") {
		t.Errorf("closed port: %v", err)
	}
}

// The gateway itself answers only for its own addresses.
func TestEgressIsApart(t *testing.T) {
	g, c := withEgress(t, Limits{}, EgressConfig{})
	listenAt, err := g.ListenTCP(at(netip.IPv4Unspecified(), 8080))
	if err != nil {
		t.Fatal(err)
	}
	serve(t, listenAt, echo)
	if _, err := c.DialTCP(testContext(t), at(machine, 8080)); err == nil {
		t.Error("the gateway's own port answers at a foreign address")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	if _, err := c.DialTCP(ctx, at(netip.MustParseAddr("10.47.0.9"), 8080)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("an address of the overlay that nobody has: %v", err)
	}
	if err := g.EnableEgress(EgressConfig{}); err == nil {
		t.Error("enable twice: no error")
	}
}

// Half-open handshakes do not hold up the end.
func TestEgressEndsAmidHandshake(t *testing.T) {
	port := listenReal(t, echo).Port()
	a, b, w := pair(t, Config{})
	if err := a.EnableEgress(EgressConfig{standIns: standIns}); err != nil {
		t.Fatal(err)
	}
	routeVia(b, addrA.Addr())
	w.setHook(func(p []byte) bool { // the answer to SYN is lost
		f := p[HeaderLen:]
		return len(f) < 48 || f[23] != 6 || f[47]&0x12 != 0x12
	})
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	if _, err := b.DialTCP(ctx, at(machine, port)); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("dial: %v", err)
	}
	eventually(t, "the handshake to be under way", func() bool { return len(a.egress.Load().stack.RegisteredEndpoints()) > 0 })
	a.Close()
}

const pingEnv = "HOST_TEST_PING"

// The kernel allows ping sockets only to some groups, so the test runs in its own namespace that allows them.
func TestEgressPing(t *testing.T) {
	if os.Getenv(pingEnv) == "" {
		inside := "ip link set lo up && echo 0 0 >/proc/sys/net/ipv4/ping_group_range && exec \"$0\" -test.run '^TestEgressPing$' -test.v"
		cmd := exec.Command("unshare", "-rn", "sh", "-c", inside, os.Args[0])
		cmd.Env = append(os.Environ(), pingEnv+"=1")
		out, err := cmd.CombinedOutput()
		if err != nil && strings.Contains(string(out), "unshare") {
			skip.Because(t, "no user namespaces here:", string(out))
		}
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	g, c := withEgress(t, Limits{}, EgressConfig{})
	g.egress.Load().pings.tally.limit(2)
	for _, a := range []netip.Addr{machine, machine6} {
		p, err := c.NewPinger(a)
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		for range 3 {
			if _, err := p.Echo(testContext(t), 56); err != nil {
				t.Fatal(err)
			}
		}
	}
	p, err := c.NewPinger(netip.MustParseAddr("192.0.2.77"))
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	if _, err := p.Echo(ctx, 56); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("nobody there: %v", err) // in particular, the gateway must not answer itself
	}
	if n := g.egress.Load().pings.tally.inUse(); n != 3 {
		t.Errorf("%d sessions, want one for each of 3 destinations", n)
	}
}
