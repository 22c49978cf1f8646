package peer

import (
	"testing"
	"time"
)

// steadyWorld has two addresses that have answered quickly for a while.
func steadyWorld() *world {
	w := newWorld(direct(1), direct(2))
	w.rtts = map[Candidate]time.Duration{direct(1): time.Millisecond, direct(2): 5 * time.Millisecond}
	w.run(time.Minute)
	return w
}

// An overloaded peer is asked less often and keeps its link. Afterwards a failure is noticed as quickly as before.
func TestPathsBearWithASlowPeer(t *testing.T) {
	w := steadyWorld()
	for _, delay := range []time.Duration{time.Second, 2 * time.Second, 3 * time.Second, 5 * time.Second} {
		w.rtts[direct(1)], w.rtts[direct(2)] = delay, delay
		clear(w.heartbeats)
		for range 80 {
			if w.run(PaceBusy); w.p.Link() != direct(1) {
				t.Fatalf("answers take %v: the link is %v", delay, w.p.Link())
			}
		}
		if n := w.heartbeats[direct(1)]; n > 16 {
			t.Errorf("answers take %v: %d heartbeats in 20 s", delay, n)
		}
	}
	w.rtts = map[Candidate]time.Duration{direct(1): time.Millisecond, direct(2): 5 * time.Millisecond}
	w.run(30 * time.Second)
	delete(w.rtts, direct(1))
	if w.run(2 * time.Second); w.p.Link() != direct(2) {
		t.Errorf("the link is %v two seconds after it failed", w.p.Link())
	}
}

// A host that is late itself does not blame the path, but still notices in the end that it has failed.
func TestPathsOfALateHost(t *testing.T) {
	w := steadyWorld()
	clear(w.rtts)
	for i := range 15 {
		w.p.Late(w.now, 2*time.Second)
		if w.run(time.Second); i < 5 && w.p.Link() != direct(1) {
			t.Fatalf("gave the link up after %d s", i+1)
		}
	}
	if w.p.Link() == direct(1) {
		t.Error("keeps a dead link")
	}
}
