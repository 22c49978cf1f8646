package policy

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"weave.example/weave/peer"
	"weave.example/weave/peer/gossip"
)

// shuffle delivers all messages in any order, and calls check after each. It fails if they do not end.
func (w *world) shuffle(rt *rapid.T, check func()) {
	for count := 0; len(w.mail) > 0; count++ {
		if count > 2000 {
			rt.Fatalf("the messages do not end: %v", w.saved)
		}
		i := rapid.IntRange(0, len(w.mail)-1).Draw(rt, "letter")
		l := w.mail[i]
		w.mail = slices.Delete(w.mail, i, i+1)
		w.step(l.to, Message{From: l.from, Data: l.data})
		check()
	}
}

// Peers 1 to 3 have a policy, and peers 4 and 5 have cleared theirs. Peer 3 may have missed commands.
func TestClearSparesUnrelatedPolicy(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newWorld(rt, 5)
		w.now = time.Unix(1.8e9, 0)
		w.parts[peerName(4)] = 1
		w.parts[peerName(5)] = 1
		w.meet()
		var last string
		for i := range rapid.IntRange(1, 4).Draw(rt, "policies") {
			last = fmt.Sprint("policy ", i)
			w.setAt(rapid.IntRange(1, 2).Draw(rt, "author"), 0, last)
			if rapid.Bool().Draw(rt, "away") {
				w.parts[peerName(3)] = 2
				w.meet()
			}
		}
		skew := time.Duration(rapid.IntRange(-1, 1).Draw(rt, "skew")) * time.Hour
		for range rapid.IntRange(0, 3).Draw(rt, "trials") {
			w.setAt(4, skew, "trial")
		}
		w.setAt(5, skew, "")
		had := w.saved[peerName(1)]
		closed := func() {
			for i := 1; i <= 3; i++ {
				if w.saved[peerName(i)].Text == "" {
					rt.Fatalf("peer %d has no policy", i)
				}
			}
		}
		w.parts[peerName(3)] = rapid.IntRange(0, 2).Draw(rt, "meets first")
		w.meet()
		w.shuffle(rt, closed)
		clear(w.parts)
		w.meet()
		w.shuffle(rt, closed)
		w.settle(10 * time.Minute)
		w.agree()
		for n, d := range w.saved {
			lost := slices.ContainsFunc(d.Overruled, func(c Command) bool { return !c.Cleared })
			if d.Text != last || d.Number != had.Number || lost || n[5] > 3 && d.Before != nil && (*d.Before == "trial" || *d.Before == "") {
				rt.Fatalf("%s has %+v, want %+v", n, d, had)
			}
		}
		if before := w.saved[peerName(1)].Before; before == nil || *before != *had.Before {
			rt.Fatalf("undo no longer leads to %q", *had.Before)
		}
		w.setAt(5, 0, "")
		w.expect("")
	})
}

// Any history of commands, audits, clocks, partitions, losses and restarts ends with one document, and with silence.
func TestHistoriesConverge(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newWorld(rt, 5)
		w.now = time.Unix(1.8e9, 0)
		w.makePlain(rt, 1, 2, 3, 4, 5)
		for i := 1; i <= 5; i++ {
			w.parts[peerName(i)] = i % 3
		}
		w.meet()
		w.drop = func() bool { return rapid.IntRange(0, 3).Draw(rt, "lost") == 3 }
		for range rapid.IntRange(5, 40).Draw(rt, "steps") {
			n := peerName(rapid.IntRange(1, 5).Draw(rt, "peer"))
			w.now = w.now.Add(time.Duration(rapid.IntRange(0, 2).Draw(rt, "ticks")) * versionTick)
			switch rapid.IntRange(0, 5).Draw(rt, "what") {
			case 0, 1:
				w.step(n, Set{Text: rapid.SampledFrom([]string{"", "a", "", "b", "c", "#d"}).Draw(rt, "text")})
			case 2:
				w.shuffle(rt, func() {})
			case 3:
				w.parts[n] = rapid.IntRange(0, 3).Draw(rt, "part")
				w.meet()
			case 4:
				w.start(n)
				w.meet()
			case 5:
				w.audit(n, "draft")
			}
		}
		clear(w.parts)
		w.meet()
		w.shuffle(rt, func() {})
		w.settle(10 * time.Minute)
		w.agree()
	})
}

// A clear wins over a policy with a common history as soon as the peers meet, and the loser's text is kept.
func TestClearInPartitionWins(t *testing.T) {
	w := newWorld(t, 3)
	w.setAt(3, 0, "first")
	w.cut()
	w.setAt(2, 0, "second")
	w.setAt(1, 0, "")
	clear(w.parts)
	w.meet()
	w.deliver()
	w.expect("", 2)
	if lost := w.saved[peerName(1)].Overruled[0]; lost.Text != "second" {
		t.Errorf("overruled is %+v", lost)
	}
}

// Undo does not lead to an unrelated policy whose number happens to fit.
func TestUndoStaysInItsHistory(t *testing.T) {
	w := newWorld(t, 2)
	heal := w.cut()
	w.setAt(1, 0, "trial")
	w.setAt(2, 0, "first")
	w.setAt(2, 0, "second")
	heal()
	if before := w.saved[peerName(1)].Before; before != nil {
		t.Errorf("undo leads to %q", *before)
	}
}

// A peer with a policy never gets an unrelated clear, only its own policy above that.
func TestUnrelatedClearIsWithheld(t *testing.T) {
	old := peerName(9)
	for _, knew := range [][]Known{nil, {{old, 7}}} {
		w := newWorld(t, 1)
		w.setAt(1, 0, "")
		c := w.cores[peerName(1)]
		theirs := Document{Version: 7, Author: old, Text: "policy", Knew: knew}
		highest := c.Document().Version
		var last *WireDocument
		for _, in := range []Input{
			Reachable{Peers: map[peer.Name]uint64{old: 1}},
			Message{old, gossip.MarshalProto(&WireMessage{Ask: &WireAsk{Incarnation: 1, Document: 7, Author: old[:]}})},
			Message{old, gossip.MarshalProto(&WireMessage{Digest: &WireDigest{Sum: 1, Document: 7}})},
			Message{old, theirs.broadcast().Data},
		} {
			for _, s := range c.Step(w.now, in).Send {
				var m WireMessage
				if err := proto.Unmarshal(s.Data, &m); err != nil || m.GetAsk().GetDocument() != 0 || m.Document != nil && m.Document.Text == "" {
					t.Fatalf("sent %v: %v", &m, err)
				}
				last = m.Document
			}
		}
		if last.GetVersion() <= highest || c.Document().Text != "policy" {
			t.Errorf("sent %v, and has %+v", last, c.Document())
		}
	}
}

// A peer that yields leaves no trace of its newer policy, and forgets its former peers.
func TestYield(t *testing.T) {
	for _, text := range []string{"", "network"} {
		w := newWorld(t, 2)
		heal := w.cut()
		if text != "" {
			w.setAt(2, 0, text)
		}
		w.setAt(1, 0, "trial")
		w.setAt(1, 0, "deny")
		one := peerName(1)
		w.step(one, Recall{Origins: map[peer.Name][]Endpoint{peerName(9): {endpoint(1)}}})
		w.step(one, Yield{w.saved[peerName(2)]})
		if w.saved[one].Before != nil || len(w.seen[one][peerName(9)]) > 0 {
			t.Errorf("it keeps %+v and %v", w.saved[one], w.seen[one])
		}
		w.start(one)
		heal()
		w.expect(text)
	}
}
