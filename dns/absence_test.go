package dns

import (
	"net/netip"
	"testing"
	"time"

	"weave.example/weave/peer"
)

// shared returns a world without loss in which alice has the names a and both, and bob has both.
func shared(t *testing.T) *world {
	w := newWorld(t, 3, 1)
	w.loss = 0
	w.step(alice, Add{Records: []Record{rec("a.weave.local", "c", "10.0.0.1"), rec("both.weave.local", "c", "10.0.0.1")}})
	w.step(bob, Add{Records: []Record{rec("both.weave.local", "c", "10.0.0.2")}})
	w.pass(2 * time.Second)
	w.verify("replicated")
	return w
}

// answers checks the addresses that bob gives for a name.
func (w *world) answers(name string, want ...string) {
	w.t.Helper()
	var addrs []byte
	for _, a := range want {
		addrs = append(addrs, netip.MustParseAddr(a).AsSlice()...)
	}
	a := w.cores[bob].Index().Resolve(local, []byte(name), TypeA)
	got := a.Addrs
	if a.Fit != nil && len(a.Fit.V4) > 0 {
		got = a.Fit.V4
	}
	if string(got) != string(addrs) {
		w.t.Fatalf("after %v, %s is %v, want %v", w.now.Sub(start), name, got, want)
	}
}

// throughout advances the time, and checks all along that bob gives this address for a name.
func (w *world) throughout(d time.Duration, name, want string) {
	w.t.Helper()
	for end := w.now.Add(d); w.now.Before(end); w.pass(20 * time.Millisecond) {
		w.answers(name, want)
	}
}

func TestNamesOutlastTheirPeerForTheGrace(t *testing.T) {
	w := shared(t)
	w.apart[alice] = true
	w.look()
	w.answers("both", "10.0.0.2")
	w.throughout(Grace, "a", "10.0.0.1")
	w.pass(time.Second)
	w.answers("a")
	w.verify("gone")
}

// A restarted peer's names stay whether it waits with its listing or lists nothing at first. Those that it does
// not restore go soon after its listing.
func TestNamesOutlastARestart(t *testing.T) {
	for restoring, takes := range map[bool]time.Duration{true: Grace - 6*time.Second, false: 2 * time.Second} {
		w := shared(t)
		w.apart[alice] = true
		w.look()
		w.throughout(5*time.Second, "a", "10.0.0.1")
		w.boot(alice)
		cfg := w.cores[alice].cfg
		cfg.Restoring = restoring
		w.cores[alice], w.apart[alice] = New(cfg), false
		w.look()
		w.step(alice, Add{Records: []Record{rec("new.weave.local", "c", "10.0.0.1")}})
		w.throughout(takes, "a", "10.0.0.1")
		if w.cores[bob].Complete() == restoring {
			t.Errorf("restoring %v: complete is the same", restoring)
		}
		w.step(alice, Add{Records: []Record{rec("a.weave.local", "c", "10.0.0.1")}})
		w.step(alice, Restored{})
		w.throughout(lateListing+time.Second, "a", "10.0.0.1")
		w.verify("restored")
		w.throughout(Grace, "a", "10.0.0.1")
	}
}

func TestDismissedPeerHasNoGrace(t *testing.T) {
	w := shared(t)
	w.step(alice, Dismiss{Peer: alice})
	w.throughout(time.Second, "a", "10.0.0.1")
	w.apart[alice] = true
	w.look()
	w.answers("a")

	w.apart[alice] = false
	w.look()
	w.pass(2 * time.Second)
	w.apart[alice] = true
	w.look()
	w.answers("a", "10.0.0.1")
	w.step(nth(2), Dismiss{Peer: alice})
	w.pass(time.Second)
	w.answers("a")
}

// Of two peers that meet, the first to see the other has its ask dropped. It must not wait for its next attempt.
func TestListingArrivesWithoutBackOff(t *testing.T) {
	a, b := newCore(alice, 1), newCore(bob, 2)
	var deliver func(from *Core, fx Effects)
	deliver = func(from *Core, fx Effects) {
		to := map[*Core]*Core{a: b, b: a}[from]
		for _, s := range fx.Send {
			deliver(to, to.Step(start, Message{From: from.cfg.Name, Data: s.Data}))
		}
	}
	deliver(a, a.Step(start, Reachable{Peers: peersOf(bob, 2)}))
	deliver(b, b.Step(start, Reachable{Peers: peersOf(alice, 1)}))
	if !a.Complete() || !b.Complete() {
		t.Errorf("complete: %v and %v", a.Complete(), b.Complete())
	}
}

// A lookup never misses a name whose entry goes away or comes back.
func TestNameIsNeverMissing(t *testing.T) {
	w := shared(t)
	x, done, missed := w.cores[bob].Index(), make(chan struct{}), make(chan bool)
	go func() {
		for miss := false; ; {
			named := x.Pointer(netip.MustParseAddr("10.0.0.1"), netip.Addr.IsValid) != ""
			miss = miss || !named || x.Name([]byte("a.weave.local")) == nil
			select {
			case <-done:
				missed <- miss
				return
			default:
			}
		}
	}()
	for range 200 {
		w.apart[alice] = !w.apart[alice]
		w.look()
		w.pass(time.Second)
	}
	if close(done); <-missed {
		t.Error("a lookup missed the name")
	}
}

// The names of a peer stay while its host answers on the kernel path. Replicas on other hosts are preferred meanwhile.
func TestNamesStayOnTheKernelPath(t *testing.T) {
	for what, end := range map[string]Input{"its host dies": Carried{Peers: peer.Carried{alice: false}}, "it is removed": Dismiss{Peer: alice}} {
		t.Run(what, func(t *testing.T) {
			w := shared(t)
			w.step(bob, Carried{Peers: peer.Carried{alice: true}})
			w.apart[alice] = true
			w.look()
			w.pass(10 * Grace)
			w.answers("a", "10.0.0.1")
			w.answers("both", "10.0.0.2")
			w.step(bob, end)
			w.answers("a")
		})
	}
}

// The replicas of a silent peer are avoided, also new ones, until it is heard again. Its other names stay.
func TestNamesOfSilentPeer(t *testing.T) {
	w := shared(t)
	w.step(bob, Silent{Peers: []peer.Name{alice}})
	w.step(alice, Add{Records: []Record{rec("both.weave.local", "d", "10.0.0.3")}})
	w.pass(2 * Grace)
	w.answers("both", "10.0.0.2")
	w.answers("a", "10.0.0.1")
	w.step(bob, Silent{})
	if a := w.cores[bob].Index().Resolve(local, []byte("both"), TypeA); a.Fit != nil || len(a.Addrs) != 3*4 {
		t.Errorf("once it is heard again: %+v", a)
	}
	w.verify("heard again")
}
