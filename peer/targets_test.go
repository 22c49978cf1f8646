package peer

import (
	"net/netip"
	"testing"
	"time"
)

// If our port is not the default, a target without a port is dialled at both ports.
func TestTargetsWithoutPort(t *testing.T) {
	cfg := testConfig(1)
	cfg.Port, cfg.Addresses = 7783, []string{"192.0.2.1:7783"}
	const first, second = "192.0.2.2:7783", "192.0.2.2:6783"
	start := func(cfg Config) *bench {
		b := newBench(t, cfg)
		b.step(Connect{Targets: []string{"192.0.2.2"}})
		if b.dialled(first) != 1 || b.dialled(second) != 0 {
			t.Fatalf("dialled %v", b.all.Dial)
		}
		return b
	}
	b := start(cfg)
	b.step(DialFailed{Address: first, Reason: "connection refused"})
	if b.dialled(second) != 1 {
		t.Fatal("the usual port is not tried at once")
	}
	b.join(1, newRemote(2), second)
	b.run(time.Hour)
	if b.dialled(first) != 1 || len(b.view.Neighbours) != 1 || len(b.view.Connections) != 1 {
		t.Errorf("dialled %v, %+v", b.all.Dial, b.view.Connections)
	}

	b = start(cfg)
	b.join(1, newRemote(2), first)
	b.run(time.Hour)
	if b.dialled(second) != 0 {
		t.Error("another network may be at the usual port")
	}

	b = start(cfg)
	b.run(secondPort)
	if b.dialled(second) != 1 {
		t.Error("a port that does not answer keeps the other waiting")
	}

	found := cfg
	found.PortFound = true
	b = newBench(t, found)
	b.step(Connect{Targets: []string{"192.0.2.2"}})
	if b.dialled(second) != 1 || len(b.all.Dial) != 1 {
		t.Errorf("dialled %v, though nobody chose our port", b.all.Dial)
	}

	cfg.Reached = []string{first}
	b = start(cfg)
	b.step(DialFailed{Address: first, Reason: "connection refused"})
	b.run(secondPortLater / 2)
	if b.dialled(second) != 0 {
		t.Error("a peer that is starting was given up for what is at the usual port")
	}
	b.run(secondPortLater)
	if b.dialled(second) != 1 {
		t.Error("a peer that has moved to the usual port is not found")
	}
}

// Two daemons per machine form two networks, each on its own port. A machine that runs only the first daemon so far must not merge them.
func TestSecondDaemonJoinsNoOtherNetwork(t *testing.T) {
	cfg := testConfig(1)
	cfg.Port, cfg.Addresses = 7783, []string{"192.0.2.1:7783"}
	b := newBench(t, cfg)
	b.step(Connect{Targets: []string{"192.0.2.2"}})
	b.step(DialFailed{Address: "192.0.2.2:7783", Reason: "connection refused"})
	other := newRemote(2)
	other.publish(9)
	other.record.Links = MakeLinks(Link{Peer: Name{2, 5: 9}, Address: "192.0.2.1:40001"}) // our machine's first daemon
	b.join(1, other, "192.0.2.2:6783")
	if len(b.view.Neighbours) != 0 || b.closed(1) != textSecondDaemon {
		t.Fatalf("%+v, %q", b.view.Neighbours, b.closed(1))
	}
	b.run(time.Minute)
	if b.dialled("192.0.2.2:7783") < 2 {
		t.Error("our own port was given up")
	}
	b.step(Connect{Targets: []string{"192.0.2.2:6783"}, Replace: true})
	b.join(2, other, "192.0.2.2:6783")
	if len(b.view.Neighbours) != 1 {
		t.Error("refused though the port was given")
	}
}

// A target whose name resolves to another host is redialled at once.
func TestNameMeansAnotherHost(t *testing.T) {
	const addr = "seed:6783"
	b := newBench(t, testConfig(1))
	b.step(Connect{Targets: []string{"seed"}})
	b.step(DialFailed{Address: addr, Reason: "no such host"})
	b.step(Resolved{Target: "seed", Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.2")}})
	if b.dialled(addr) != 2 {
		t.Fatal("not dialled when the name has got an address")
	}
	b.join(1, newRemote(2), addr)
	b.step(Resolved{Target: "seed", Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.2"), netip.MustParseAddr("192.0.2.3")}})
	if b.dialled(addr) != 2 {
		t.Error("dialled though a host of that name is connected")
	}
	b.step(Resolved{Target: "seed", Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.3")}})
	if b.dialled(addr) != 3 {
		t.Fatal("not dialled when the name means another host")
	}
	b.join(2, newRemote(3), addr)
	if len(b.view.Neighbours) != 2 {
		t.Errorf("%+v", b.view.Neighbours)
	}
}

// A forgotten peer is dialled again once it is reachable through others, becomes a target, or connects to us.
func TestForgottenPeerStaysAway(t *testing.T) {
	const addr = "192.0.2.2:6783"
	for what, again := range map[string]func(b *bench, r *remote) bool{
		"nobody names it":      func(*bench, *remote) bool { return false },
		"it is a target again": func(b *bench, _ *remote) bool { b.step(Connect{Targets: []string{"192.0.2.2"}}); return true },
		"it connects itself": func(b *bench, r *remote) bool {
			b.join(8, r, "")
			b.step(ConnDown{Conn: 8, Reason: "reset"})
			return true
		},
		"another has it among its connections": func(b *bench, _ *remote) bool {
			third := newRemote(3)
			b.join(9, third, "")
			b.step(Received{Conn: 9, Message: third.publish(1, 2)})
			return true
		},
	} {
		t.Run(what, func(t *testing.T) {
			b := newBench(t, testConfig(1))
			b.step(Connect{Targets: []string{"192.0.2.2"}})
			r := newRemote(2)
			r.record.Addresses = []string{addr}
			b.join(1, r, addr)
			b.step(Forget{Targets: []string{"192.0.2.2"}})
			b.run(time.Second)
			if len(b.view.Neighbours) != 1 {
				t.Fatal("the connection did not stay")
			}
			b.step(ConnDown{Conn: 1, Reason: "connection reset"})
			b.run(time.Second)
			before := b.dialled(addr)
			want := again(b, r)
			b.run(30 * time.Second)
			if got := b.dialled(addr) > before; got != want {
				t.Errorf("dialled %v, want %v", got, want)
			}
			var saved Saved
			for _, s := range b.all.Save {
				_ = saved.Restore(s.Key, s.Value)
			}
			if !want && len(saved.Addresses) > 0 {
				t.Errorf("%v would be dialled after a crash", saved.Addresses)
			}
		})
	}
}
