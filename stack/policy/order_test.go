package policy

import (
	"fmt"
	"testing"
	"time"

	"weave.example/weave/peer/gossip"
)

// setAt sets a policy a second after the last step, on a peer whose clock is off by skew.
func (w *world) setAt(n int, skew time.Duration, text string) {
	w.settle(time.Second)
	w.now = w.now.Add(skew)
	w.step(peerName(n), Set{Text: text})
	w.now = w.now.Add(-skew)
	w.deliver()
}

// cut separates peer 1 from the others, and returns the function that joins them again.
func (w *world) cut() (heal func()) {
	w.parts[peerName(1)] = 1
	w.meet()
	return func() {
		clear(w.parts)
		w.meet()
		w.settle(time.Minute)
		w.agree()
	}
}

// expect checks each peer's policy, and the authors of the commands that it knows to be overruled.
func (w *world) expect(text string, overruled ...byte) {
	w.t.Helper()
	for n, d := range w.saved {
		var got []byte
		for _, o := range d.Overruled {
			got = append(got, o.Author[5])
		}
		if d.Text != text || string(got) != string(overruled) {
			w.t.Fatalf("%s has %q and overruled %v, want %q and %v", n, d.Text, got, text, overruled)
		}
	}
}

func TestLaterCommandWins(t *testing.T) {
	const century = 100 * 365 * 24 * time.Hour
	for name, first := range map[string]time.Duration{"right clocks": 0, "after a clock in the future": century, "far future": 2 * century} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 3)
			w.now = time.Unix(1.8e9, 0)
			w.setAt(3, first, "first")
			w.expect("first")
			heal := w.cut()
			w.setAt(2, 0, "second")
			w.setAt(2, 0, "third")
			w.setAt(1, 0, "deny")
			heal()
			w.expect("deny", 2)
			w.setAt(3, 0, "last")
			w.expect("last")
		})
	}
}

// A command that loses because its clock is slow is reported everywhere, also after a restart.
func TestOverruledByClocks(t *testing.T) {
	w := newWorld(t, 3)
	w.now = time.Unix(1.8e9, 0)
	heal := w.cut()
	w.setAt(2, 0, "allow")
	w.setAt(1, -time.Hour, "deny")
	heal()
	w.expect("allow", 1)
	w.start(peerName(1))
	if d := w.cores[peerName(1)].Document(); len(d.Overruled) != 1 {
		t.Errorf("after a restart: %v", d)
	}
}

// A peer that has only missed commands reports nothing, however many authors there were.
func TestMissedCommandsOverruleNothing(t *testing.T) {
	w := newWorld(t, 3)
	w.setAt(1, 0, "first")
	heal := w.cut()
	w.setAt(2, 0, "second")
	w.setAt(3, 0, "third")
	heal()
	w.expect("third")
	var all []Known
	for i := 1; i <= 2*maxKnown; i++ {
		all = append(all, Known{peerName(i), uint64(i)})
	}
	if few := condensed(all); len(few) != maxKnown || !covers(few, Known{peerName(1), 1}) || covers(few, Known{peerName(1), 100}) {
		t.Errorf("condensed to %v", few)
	}
}

// A document may have a counted version, and not say what its author knew.
func TestDocumentsOfEarlierReleases(t *testing.T) {
	w := newWorld(t, 2)
	w.now = time.Unix(1.8e9, 0)
	old := func(version uint64) {
		w.settle(time.Second)
		d := &WireDocument{Version: version, Author: []byte{2, 0, 0, 0, 0, 9}, Text: fmt.Sprint("old ", version), Time: w.now.Unix()}
		for n := range w.cores {
			w.step(n, Message{From: peerName(9), Data: gossip.MarshalProto(&WireMessage{Document: d})})
		}
	}
	old(7)
	w.setAt(1, 0, "new")
	old(7)
	w.expect("new")
	old(8) // it was cut off
	w.expect("new", 9)
	next := w.saved[peerName(1)].Version + 1
	if old(next); next > plainVersions {
		t.Errorf("a peer without a clock refuses version %d", next)
	}
	w.expect(fmt.Sprint("old ", next))
	if d := w.saved[peerName(2)]; d.Number != 9 {
		t.Errorf("the ninth command has the number %d", d.Number)
	}
}
