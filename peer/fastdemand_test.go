package peer

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// distantWorld returns a world whose ends have no connection.
func distantWorld(t rapid.TB) *fastWorld {
	w := newFastWorld(t)
	w.ends[0].distant, w.ends[1].distant = true, true
	return w
}

// talk advances time while the containers of one end send frames. Only the sender's kernel notes them.
func (w *fastWorld) talk(from int, d time.Duration) {
	e := w.ends[from]
	for end := w.now.Add(d); w.now.Before(end); w.run(250 * time.Millisecond) {
		if len(e.flooded) > 0 {
			e.used = w.now
		} else {
			e.frames++
		}
	}
}

// A distant pair is on the path from soon after its traffic begins until a minute after it ends, whichever end sends or restarts.
func TestFastPathsOnDemand(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := distantWorld(t)
		end := rapid.IntRange(0, 1)
		for range 3 {
			w.talk(end.Draw(t, "burst"), 500*time.Millisecond)
			w.run(5 * time.Second)
		}
		w.want(false, "after short bursts")
		w.talk(end.Draw(t, "sender"), 4*time.Second)
		w.want(true, "busy")
		for range rapid.IntRange(0, 4).Draw(t, "phases") {
			w.run(time.Duration(rapid.IntRange(0, 40).Draw(t, "pause")) * time.Second)
			if rapid.Bool().Draw(t, "restart") {
				w.start(end.Draw(t, "restarted"))
			}
			w.talk(end.Draw(t, "sender"), time.Duration(rapid.IntRange(1, 70).Draw(t, "seconds"))*time.Second)
		}
		w.unmoved()
		w.run(2 * time.Minute)
		w.want(false, "idle")
		for i, e := range w.ends {
			if _, why := e.f.State(w.ends[1-i].name); len(e.moves) != 2 || len(e.allow) != 0 || e.f.Wants(w.ends[1-i].name) || why != textIdle {
				t.Fatalf("end %d: moves %+v, lets in %v, says %q", i, e.moves, e.allow, why)
			}
		}
	})
}

// Neighbours whose connection is closed keep the path only if they use it.
func TestFastPathsFormerNeighbours(t *testing.T) {
	w := onPath(t)
	w.talk(0, time.Second)
	w.ends[0].distant, w.ends[1].distant = true, true
	w.talk(0, 3*time.Minute)
	w.unmoved()

	w = onPath(t)
	w.ends[0].distant, w.ends[1].distant = true, true
	w.run(2 * time.Second)
	w.want(false, "never used")
}

// Traffic gives no path to a peer that may not have one, and a broken path ends as quickly as a neighbour's.
func TestFastPathsOnDemandFailsClosed(t *testing.T) {
	for what, do := range map[string]func(*fastWorld){
		"expelled":     func(w *fastWorld) { w.ends[0].scope.Excluded = []Name{w.ends[1].name} },
		"no discovery": func(w *fastWorld) { w.ends[0].scope.NoDiscovery = true },
		"broken":       func(w *fastWorld) { w.vxlan[1] = false },
	} {
		t.Run(what, func(t *testing.T) {
			w := distantWorld(t)
			w.talk(1, 4*time.Second)
			w.want(true, "busy")
			do(w)
			w.talk(1, 3*time.Second)
			w.want(false, "at once")
			w.talk(1, time.Minute)
			if n := len(w.ends[0].moves); n != 2 {
				t.Errorf("%d moves", n)
			}
		})
	}
}

// The next daemon adopts a distant peer only if they have a password in common.
func TestFastPathsOnDemandPassword(t *testing.T) {
	for secret, want := range map[SecretID]int{1: 1, 2: 0} {
		w := distantWorld(t)
		e := w.ends[0]
		e.accepted = []SecretID{1}
		w.talk(0, 4*time.Second)
		e.f = NewFastPaths(nil)
		w.step(0, FastAdopt{Saved: e.saved, Flooded: slices.Clone(e.flooded), Secrets: []SecretID{secret}})
		if len(e.flooded) != want {
			t.Errorf("with password %d: floods to %v", secret, e.flooded)
		}
	}
}
