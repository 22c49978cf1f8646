package peer

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"weave.example/weave/peer/wire"
)

// onPath returns a world in which both ends have moved once, onto the path.
func onPath(t rapid.TB) *fastWorld {
	w := newFastWorld(t)
	w.run(4 * time.Second)
	w.want(true, "at first")
	return w
}

// unmoved fails the test if an end has left the path since onPath.
func (w *fastWorld) unmoved() {
	w.t.Helper()
	for i, e := range w.ends {
		if len(e.moves) != 1 {
			w.t.Fatalf("end %d moved: %+v", i, e.moves[1:])
		}
	}
}

// lose makes the mesh of the first end lose the second.
func (w *fastWorld) lose() {
	w.gone[0] = true
	w.step(0, FastGone{Name: w.ends[1].name})
}

func (w *fastWorld) standing() (s FastStanding) {
	for s = range w.ends[0].f.Open() {
	}
	return s
}

// No pattern of stalls ends a working path, at either end or at both. A fault after them is noticed as quickly as ever.
func TestFastPathsStalls(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := onPath(t)
		for range rapid.IntRange(1, 40).Draw(t, "phases") {
			for _, e := range w.ends {
				e.stalled = rapid.Bool().Draw(t, "stalled")
			}
			w.run(time.Duration(rapid.SampledFrom([]int{1, 1, 1, 2, 3, 5, 9, 20, 300}).Draw(t, "ticks")) * 250 * time.Millisecond)
		}
		w.ends[0].stalled, w.ends[1].stalled = false, false
		w.run(2 * time.Second)
		w.unmoved()
		w.vxlan[rapid.IntRange(0, 1).Draw(t, "direction")] = false
		w.run(3 * time.Second)
		w.want(false, "blocked")
	})
}

// A peer that the mesh has lost stays on for as long as its kernel answers, also over a stall of this daemon.
func TestFastPathsKnock(t *testing.T) {
	w := onPath(t)
	w.ends[1].stalled = true
	w.lose()
	w.run(3 * fastAway)
	w.ends[0].stalled = true
	w.run(2 * fastAway)
	w.ends[0].stalled = false
	w.run(250 * time.Millisecond)
	if s := w.standing(); !s.On || !s.Lives {
		t.Errorf("while its kernel answers: %+v", s)
	}
	w.vxlan = [2]bool{}
	w.run(fastLives + time.Second)
	if s := w.standing(); !s.On || s.Lives {
		t.Errorf("once it does not: %+v", s)
	}
	w.vxlan, w.gone[0], w.ends[1].stalled = [2]bool{true, true}, false, false
	w.run(time.Minute)
	w.unmoved()
}

// The answers of its kernel do not keep a peer that must be cut off.
func TestFastPathsKnockKeepsNoOutcast(t *testing.T) {
	for what, c := range map[string]struct {
		do     func(*fastWorld)
		within time.Duration
	}{
		"expelled":         {func(w *fastWorld) { w.ends[0].scope.Excluded = []Name{w.ends[1].name} }, time.Second},
		"removed":          {func(w *fastWorld) { w.step(0, FastRemoved{Name: w.ends[1].name}) }, time.Second},
		"another password": {func(w *fastWorld) { w.ends[0].secrets = []SecretID{1} }, fastAway + time.Second},
	} {
		t.Run(what, func(t *testing.T) {
			w := onPath(t)
			w.ends[1].stalled = true
			w.lose()
			w.run(time.Minute)
			c.do(w)
			w.run(c.within)
			if e := w.ends[0]; len(e.flooded)+len(e.allow) != 0 {
				t.Errorf("floods to %v, lets in %v", e.flooded, e.allow)
			}
		})
	}
}

// In a large network only neighbours use the path. A neighbour that has lost its connection leaves it only if its daemon runs.
func TestFastPathsDistant(t *testing.T) {
	w := onPath(t)
	w.ends[1].stalled = true
	w.ends[0].distant, w.ends[0].why = true, "no neighbour"
	w.run(time.Minute)
	w.unmoved()
	w.ends[1].stalled = false
	w.run(2 * time.Second)
	w.want(false, "its daemon runs again")
}

// A probe blames the network only for packets that it has lost, and says in which direction.
func TestFastPathsBlame(t *testing.T) {
	for want, fault := range map[string]func(*fastWorld){
		"no full-size VXLAN packets pass between here and 192.0.2.2": func(w *fastWorld) { w.vxlan = [2]bool{} },
		"full-size VXLAN packets do not reach 192.0.2.2":             func(w *fastWorld) { w.vxlan[0] = false },
		"full-size VXLAN packets of 192.0.2.2 do not arrive":         func(w *fastWorld) { w.vxlan[1] = false },
		"the other end does not try it":                              func(w *fastWorld) { w.ends[1].why = "no" },
	} {
		w := newFastWorld(t)
		fault(w)
		for range 10 {
			w.run(2 * fastTrial)
			if _, why := w.ends[0].f.State(w.ends[1].name); why != want {
				t.Fatalf("got %q, want %q", why, want)
			}
		}
	}
}

// A probe waits for a daemon that is stalled, or slow to change its kernel.
func TestFastPathsProbeWaits(t *testing.T) {
	for what, slow := range map[string]func(*fastWorld, bool){
		"stalled": func(w *fastWorld, on bool) { w.ends[1].stalled = on },
		"opening": func(w *fastWorld, on bool) { w.ends[1].opening, w.vxlan = on, [2]bool{!on, !on} },
	} {
		w := newFastWorld(t)
		slow(w, true)
		w.run(time.Minute)
		for i, e := range w.ends {
			if p := e.f.peers[w.ends[1-i].name]; p != nil && p.failed != "" {
				t.Errorf("%s: end %d says %q", what, i, p.failed)
			}
		}
		slow(w, false)
		w.run(3 * time.Second)
		w.want(true, what)
	}
}

// Between hosts that lag, a report may arrive after later ones. A peer that has really left says so again.
func TestFastPathsOvertakenReport(t *testing.T) {
	w := newFastWorld(t)
	w.ends[0].patience = 4 * time.Second
	w.run(3 * time.Second)
	w.step(0, FastReported{Name: w.ends[1].name})
	w.unmoved()
	w.ends[1].why = "no"
	w.run(3 * time.Second)
	w.want(false, "the other end has left")
}

// Reports that were held up are no evidence of loss, however many heartbeats they span.
func TestFastPathsLateReports(t *testing.T) {
	for what, c := range map[string]struct {
		older     time.Duration // than the last acknowledged heartbeat
		roundTrip bool          // user space keeps making them
	}{"overtaken": {fastHeartbeat, true}, "repeated": {0, false}} {
		t.Run(what, func(t *testing.T) {
			w := onPath(t)
			e, other := w.ends[0], w.ends[1]
			other.stalled = true
			w.run(10 * time.Second)
			late := FastReported{Name: other.name, RoundTrip: w.now.Add(-time.Second)}
			late.Report = wire.FastReport{State: wire.FastOn, Nonce: e.f.nonces.at(e.f.peers[other.name].acked.Add(-c.older))}
			for range 2 * fastDenials {
				if c.roundTrip {
					late.RoundTrip = w.now
				}
				w.step(0, late)
				w.run(fastHeartbeat)
			}
			w.unmoved()
		})
	}
}

// Daemons that run only now and then still get onto the path, and stay.
func TestFastPathsStarved(t *testing.T) {
	w := newFastWorld(t)
	for range 30 {
		for _, e := range w.ends {
			w.ends[0].stalled, w.ends[1].stalled = true, true
			w.run(1500 * time.Millisecond)
			e.stalled, e.patience = false, 12*time.Second
			w.run(250 * time.Millisecond)
		}
	}
	w.want(true, "starved")
	w.unmoved()
}
