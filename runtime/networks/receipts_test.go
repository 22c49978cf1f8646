package networks

import (
	"testing"
	"time"

	"weave.example/weave/peer"
)

// A peer without an occupant gets a segment's frames only on the kernel path, and only while it is known to have this host's occupant.
func TestFramesInAdvance(t *testing.T) {
	w := newWorld(t, 2, 1)
	web := create(t, w, 0, Create{Network: Network{Name: "web"}})
	occupy := Occupy{List: []Occupant{{web.Segment, web.ID}}}
	check := func(when string, want bool) {
		t.Helper()
		if got := w.exchanges(0, 1, web.Segment); got != want {
			t.Fatalf("%s: the peer gets the frames: %v", when, got)
		}
	}
	after := func(when string, want bool) {
		t.Helper()
		w.pass(time.Minute)
		check(when, want)
	}
	w.step(0, occupy)
	w.step(1, Occupy{})
	after("in user space", false)
	w.carry()
	after("on the kernel path", true)

	w.loss = 1
	w.step(0, Occupy{})
	w.step(0, occupy)
	after("in an unnoticed partition, after the occupant has left and returned", false)
	w.loss = 0
	after("after the partition", true)

	w.start(1)
	w.meet()
	check("at the peer's restart", false)
	w.step(1, Occupy{})
	after("after the peer's restart", true)

	w.hosts[1].part = 1
	w.meet()
	w.pass(2 * linger)
	check("while the peer's daemon is down", true)
	was := w.hosts[0].view
	w.start(0)
	w.step(0, was.Recall(hostName(0)))
	w.step(0, occupy)
	w.carry()
	after("after an own restart meanwhile", true)
	w.step(0, Carried{Peers: peer.Carried{}})
	check("off the kernel path", false)
}

// A peer whose listing has not arrived gets no segment, even if only its kernel path remains.
func TestPeerWithoutListing(t *testing.T) {
	w := newWorld(t, 2, 1)
	w.step(0, Occupy{List: []Occupant{{Segment: 7}}})
	w.carry()
	w.hosts[1].part = 1
	w.meet()
	w.pass(2 * linger)
	if w.exchanges(0, 1, 7) {
		t.Errorf("got the segments %v, want none", w.hosts[0].view.Agreed)
	}
}
