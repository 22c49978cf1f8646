package gossip

import (
	"slices"
	"testing"
	"time"

	"weave.example/weave/peer"
)

// A receipt counts only between the current incarnations, and only once its sender's own changes have arrived. It reveals lost ones.
func TestReceipts(t *testing.T) {
	w := newWorld(t, 2, 1, 0)
	w.loss = 0
	w.late = 1
	w.step(0, Input[int, string]{Own: []Entry[int, string]{{Key: 1, Value: "arrives"}}})
	w.pass(time.Minute)
	confirms := func(when string, want ...Confirmation) {
		t.Helper()
		w.confirmed = nil
		w.step(0, Input[int, string]{Confirm: []peer.Name{name(1)}})
		w.pass(time.Second)
		got := slices.Compact(slices.DeleteFunc(w.confirmed, func(c Confirmation) bool { return c.By != name(1) }))
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", when, got, want)
		}
	}
	lose := func(i int) {
		w.step(i, Input[int, string]{Own: []Entry[int, string]{{Key: 2, Value: "is lost"}}})
		w.mail = nil
	}
	confirms("at rest", Confirmation{name(1), 1})
	lose(0)
	confirms("after the loss of an own change", Confirmation{name(1), 1})
	confirms("after its repair", Confirmation{name(1), 2})
	lose(1)
	confirms("after the loss of the peer's change")
	confirms("after its repair", Confirmation{name(1), 2})
	w.start(1)
	w.step(1, Input[int, string]{Reachable: map[peer.Name]uint64{name(0): w.incarnation[0]}})
	confirms("after an unnoticed restart")
}
