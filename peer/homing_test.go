package peer

import (
	"net/netip"
	"slices"
	"testing"
	"time"
)

var privateLink = netip.MustParseAddrPort("10.9.0.2:6783")

func trustingConfig() Config {
	cfg := testConfig(1)
	cfg.TrustedSubnets = []netip.Prefix{netip.MustParsePrefix("10.9.0.0/24")}
	return cfg
}

// joinPrivately completes a dial of privateLink.
func (b *bench) joinPrivately(c ConnID, r *remote) {
	b.t.Helper()
	b.step(ConnUp{Conn: c, Dialled: privateLink.String(), Remote: privateLink, Static: r.id.X25519Public()})
	b.step(Received{Conn: c, Message: r.hello(0)})
}

func TestConnectionMovesToTrustedSubnet(t *testing.T) {
	cfg := trustingConfig()
	cfg.ConnLimit = 1
	b := newBench(t, cfg)
	r := newRemote(2)
	b.join(1, r, "")
	b.step(PathChanged{Peer: r.record.Name, Up: true, Trusted: privateLink})
	b.run(replaceAge)
	if n := b.dialled(privateLink.String()); n != 0 {
		t.Fatalf("%d dials while the tie-break would decide", n)
	}
	b.run(homeAge - replaceAge)
	if n := b.dialled(privateLink.String()); n != 1 || len(b.view.Connections) != 1 {
		t.Fatalf("%d dials, and the view has %+v", n, b.view.Connections)
	}
	b.joinPrivately(2, r)
	if b.closed(1) == "" || b.view.Neighbours[0].Remote != privateLink {
		t.Fatalf("connections: %+v", b.view.Connections)
	}

	// The peer trusts another link, and takes the connection there.
	b.step(Received{Conn: 2, Message: r.publish(1)})
	b.run(homeAge)
	b.join(3, r, "")
	b.step(PathChanged{Peer: r.record.Name, Up: true, Trusted: privateLink, MTU: 1376})
	b.run(2 * homeAge)
	if n := b.dialled(privateLink.String()); n != 1 {
		t.Errorf("%d dials of a link that the peer does not trust", n)
	}
}

// Without discovery, only a target is probed and dialled.
func TestTrustedTargetWithoutDiscovery(t *testing.T) {
	for _, target := range []bool{false, true} {
		cfg := trustingConfig()
		cfg.NoDiscovery = true
		b := newBench(t, cfg)
		r := newRemote(2)
		if target {
			b.step(Connect{Targets: []string{privateLink.String()}})
			b.joinPrivately(1, r)
			b.step(ConnDown{Conn: 1, Reason: "timeout"})
		}
		b.join(2, r, "")
		if got := slices.Contains(b.view.Neighbours[0].Candidates, privateLink); got != target {
			t.Errorf("a target: %t, a candidate: %t", target, got)
		}
		before := b.dialled(privateLink.String())
		b.step(PathChanged{Peer: r.record.Name, Up: true, Trusted: privateLink})
		b.run(homeAge)
		if got := b.dialled(privateLink.String()) > before; got != target {
			t.Errorf("a target: %t, dialled: %t", target, got)
		}
	}
}

// Of a peer that is reached through others, an address that only its record names is dialled rarely.
func TestUnlikelyAddressesAreDialledRarely(t *testing.T) {
	const observed, bridge = "192.0.2.3:6783", "172.18.0.1:6783"
	b := newBench(t, testConfig(1))
	near := newRemote(2)
	far := newRemote(3)
	far.record.Addresses = []string{bridge, observed}
	b.join(1, near, "")
	b.step(Received{Conn: 1, Message: far.publish(2)})
	b.step(Received{Conn: 1, Message: near.publish(1, 3)})
	for range 600 {
		b.run(time.Second)
		b.step(DialFailed{Address: observed, Reason: "timeout"})
		b.step(DialFailed{Address: bridge, Reason: "timeout"})
	}
	if b.dialled(observed) < 30 || b.dialled(bridge) > 6 {
		t.Errorf("in ten minutes, %d dials of the observed address and %d of the other", b.dialled(observed), b.dialled(bridge))
	}
}

func TestStrangersGetFewHeartbeats(t *testing.T) {
	works := direct(1)
	stranger := direct(2)
	worked := direct(3)
	expected := direct(4)
	w := newWorld(works, stranger, worked, expected, relay)
	w.p.Expect(expected)
	w.rtts = map[Candidate]time.Duration{works: time.Millisecond, worked: time.Millisecond, relay: time.Second / 10}
	w.run(time.Second)
	delete(w.rtts, worked)
	for range 10 {
		w.run(time.Minute)
		w.p.ResetBackoff()
	}
	if n := w.heartbeats[stranger]; n > 7 {
		t.Errorf("%d heartbeats to a stranger in ten minutes", n)
	}
	w.run(time.Minute)
	for _, c := range []Candidate{worked, expected} {
		w.rtts[c] = time.Millisecond
		w.run(retryCandidate + time.Second)
		if r, _ := w.p.Report(c); !r.Up {
			t.Errorf("%v is not found in time", c)
		}
		delete(w.rtts, c)
	}
	w.run(time.Minute)
	w.rtts = map[Candidate]time.Duration{stranger: time.Millisecond, relay: time.Second / 10}
	w.run(retryCandidate)
	if w.p.Best() != stranger {
		t.Errorf("best is %v after the direct path has failed", w.p.Best())
	}
}

// One late answer does not keep a link out of use when it returns.
func TestReturningLinkIsMeasuredAtOnce(t *testing.T) {
	w := newWorld(direct(1), direct(2))
	w.rtts = map[Candidate]time.Duration{direct(1): time.Millisecond, direct(2): time.Millisecond}
	w.run(5 * time.Second)
	delete(w.rtts, direct(1))
	w.run(time.Minute)
	w.rtts[direct(1)] = 20 * time.Millisecond
	w.p.Heard(direct(2), w.now)
	w.p.Seen(w.now, direct(1))
	w.run(PaceBusy)
	w.rtts[direct(1)] = time.Millisecond
	w.run(time.Second)
	if w.p.Best() != direct(1) {
		t.Errorf("best is %v", w.p.Best())
	}
}

// On busy hosts, the link in use has more samples and so a lower minimum. That keeps no equal link out of use after its outage.
func TestReturnDespiteNoise(t *testing.T) {
	for slower, want := range map[time.Duration]Candidate{1500 * time.Microsecond: direct(1), 20 * time.Millisecond: direct(2)} {
		w := newWorld(direct(1), direct(2))
		noisy := func(extra time.Duration, up bool) {
			for i := range 60 {
				rtt := time.Duration(2+i%3*4) * time.Millisecond
				w.rtts = map[Candidate]time.Duration{direct(2): rtt}
				if up {
					w.rtts[direct(1)] = rtt + extra
				}
				w.run(heartbeatFast)
			}
		}
		noisy(0, true)
		noisy(0, false)
		noisy(slower, true)
		if w.p.Best() != want {
			t.Errorf("with a link that is %v slower, best is %v", slower, w.p.Best())
		}
	}
}
