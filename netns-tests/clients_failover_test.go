package netnstests

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
)

// resumeLimit is how long traffic may pause when a client's host changes. After 15 seconds of silence the client would start a handshake
// itself.
const resumeLimit = 10 * time.Second

// The lengths of WireGuard's handshake messages.
const (
	initiationSize = 148
	responseSize   = 92
)

// A client behind NAT and a site's router know only a floating address. Their connections survive restarts of daemons and the death of hosts.
//
//	phone ── NAT    ┄┄ 10.99.0.50 ┄┄ host1 ═══ host2 ═══ host3 (a user's)
//	desk ── office  ┄┄┄┄┄┄┘
func TestClientFailover(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	const floating = "10.99.0.50"
	n := newClientNet(t, "root root user", "--password", "word", "--trusted-subnets", "10.99.0.0/24")
	n.onKernelPath(t)
	g1, g2, g3 := n.gates[0], n.gates[1], n.gates[2]
	must(t, g1.Float(floating))
	phone := n.install(t, n.add(t, g1, "phone", "--endpoint", floating), n.NewDeviceBehindNAT)
	phone.tap(t)
	n.openSite(t, g1, "--endpoint", floating)
	n.talks(t, phone.name, n.gates...)
	tcp := hold(t, phone.NS, n.parties["web2"].ns, n.parties["web2"].ip+":7")
	resumes := func(t *testing.T, at *gate, alive ...*gate) {
		t.Helper()
		began := time.Now()
		n.flows(t, phone, g2, resumeLimit)
		t.Logf("traffic resumed after %v", time.Since(began).Round(time.Millisecond))
		tcp.asks(t, soon)
		n.talks(t, phone.name, alive...)
		n.pass(t, "desk web2 icmp") // a host learns of a client from the client's datagrams
		n.talks(t, "desk", alive...)
		findsAt(t, phone.NS, phone.config.DNS[0].String(), "web2.weave.local.", mdns.TypeA, n.parties["web2"].ip)
		findsAt(t, n.parties["web2"].ns, g2.resolver(t), "phone.weave.local.", mdns.TypeA, phone.ip)
		host := fmt.Sprint("host", at.Index)
		g2.lists(t, phone.name, "connected to "+host, func(c listedClient) bool { return c.State == "connected" && c.Host == host })
	}
	step := func(name string, f func(*testing.T)) {
		if !t.Run(name, f) {
			t.FailNow()
		}
	}
	step("root's daemon restarts", func(t *testing.T) {
		g1.does(t, "stop")
		g1.launch(t)
		resumes(t, g1, n.gates...)
	})
	step("one tap leaves a killed host", func(t *testing.T) {
		laptop := n.connect(t, g1, "laptop", "--endpoint", g1.IP)
		n.talks(t, laptop.name, n.gates...)
		g2.shows(t, laptop.name, "connected")
		must(t, g1.KillAll())
		laptop.tapTo(t, g2)
		n.talks(t, laptop.name, g2, g3)
	})
	step("root's daemon is back", func(t *testing.T) {
		g1.launch(t)
		resumes(t, g1, n.gates...)
	})
	step("the address leaves a host without power", func(t *testing.T) {
		must(t, g1.Cut(true), g1.KillAll(), g3.Float(floating))
		resumes(t, g3, g2, g3)
	})
	step("a user's daemon is killed and back", func(t *testing.T) {
		must(t, g3.KillAll())
		g3.launch(t)
		resumes(t, g3, g2, g3)
	})
	step("the address leaves a killed daemon", func(t *testing.T) {
		must(t, g3.KillAll(), g2.Float(floating))
		resumes(t, g2, g2)
	})
}

// A client that taps from host to host takes its traffic along. No host answers an initiation that any host has seen.
//
//	phone ┄┄ host1 ═══ host2 ═══ host3 (a user's)
func TestClientMovesAndReplays(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	n := newClientNet(t, "root root user", "--password", "word", "--trusted-subnets", "10.99.0.0/24")
	n.onKernelPath(t)
	phone := n.connect(t, n.gates[0], "phone")
	office, _, _ := n.openSite(t, n.gates[0])
	var recorded [][]byte
	for _, i := range []int{1, 2, 0} {
		recorded = append(recorded, phone.initiation(t, func() { phone.tapTo(t, n.gates[i]) }))
		office.tapTo(t, n.gates[i])
		n.talks(t, phone.name, n.gates...)
		n.talks(t, "desk", n.gates...)
		host := fmt.Sprint("host", i+1)
		for _, g := range n.gates {
			g.lists(t, phone.name, "connected to "+host, func(c listedClient) bool { return c.State == "connected" && c.Host == host })
		}
	}
	n.gates[1].does(t, "stop")
	n.gates[1].launch(t)
	n.meshed(t, n.gates...)
	for _, g := range n.gates {
		if n.responds(t, g, 300*time.Millisecond, recorded...) {
			t.Errorf("host%d responds to a replayed initiation", g.Index)
		}
	}
	n.talks(t, phone.name, n.gates...)

	// An initiation that no host has seen is answered, but does not take the client's traffic from its session.
	spare := n.install(t, &stock{name: "spare", config: phone.config}, n.NewDevice)
	spare.config.Endpoint = "10.99.0.254:6783" // the bridge, where nothing listens
	fresh := spare.initiation(t, func() { spare.tap(t) })
	if !n.responds(t, n.gates[1], soon, fresh) {
		t.Error("host2 does not respond to a new initiation")
	}
	n.talks(t, phone.name, n.gates...)
}

// initiation returns the first handshake message that the client sends, over IPv4, once start is called.
func (c *stock) initiation(t *testing.T, start func()) []byte {
	t.Helper()
	tap, err := c.OpenTap("eth0")
	must(t, err)
	defer tap.Close()
	start()
	const headers = 14 + 20 + 8
	frame, err := tap.Expect(soon, func(f []byte) bool {
		return len(f) == headers+initiationSize && f[headers] == 1 && net.IP(f[26:30]).String() == c.IP
	})
	must(t, err)
	return frame[headers:]
}

// responds sends initiations to a host from the underlay's bridge, and reports whether a response comes within limit.
func (n *clientNet) responds(t *testing.T, g *gate, limit time.Duration, initiations ...[]byte) bool {
	t.Helper()
	c, err := n.Under.DialUDP(g.IP + ":6783")
	must(t, err)
	defer c.Close()
	for _, initiation := range slices.Backward(initiations) { // the newest first, in case a rate limit drops the others
		_, err := c.Write(initiation)
		must(t, err)
	}
	must(t, c.SetReadDeadline(time.Now().Add(limit)))
	reply := make([]byte, 1500)
	size, err := c.Read(reply)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	must(t, err)
	if size != responseSize || reply[0] != 2 {
		t.Fatalf("host%d answers with % x", g.Index, reply[:size])
	}
	return true
}
