package policy

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"weave.example/weave/peer"
)

// enforced returns the part of a test's text before its draft.
func enforced(text string) string {
	policy, _, _ := strings.Cut(text, "#")
	return policy
}

// audit audits a draft on a peer, beside what that enforces.
func (w *world) audit(n peer.Name, draft string) {
	w.step(n, Set{Text: enforced(w.cores[n].Document().Text) + "#" + draft, Audit: true})
}

// makePlain lets some of the given peers order audits like any policy.
func (w *world) makePlain(rt *rapid.T, peers ...int) {
	w.plain = map[peer.Name]bool{}
	for _, i := range peers {
		w.plain[peerName(i)] = rapid.Bool().Draw(rt, "plain")
	}
}

// Peer 1 audits while it is apart from peers 2 and 3, which set a policy. That stays in force at every moment.
func TestAuditLiftsNoMissedPolicy(t *testing.T) {
	for name, history := range map[string]func(w *world){
		"no policy":    func(w *world) { w.cut(); w.setAt(2, 0, "missed") },
		"older policy": func(w *world) { w.setAt(1, 0, "old"); w.cut(); w.setAt(2, 0, "missed") },
		"older clear":  func(w *world) { w.setAt(1, 0, "old"); w.setAt(1, 0, ""); w.cut(); w.setAt(2, 0, "missed") },
		"older audit":  func(w *world) { w.audit(peerName(3), "old"); w.deliver(); w.cut(); w.setAt(2, 0, "missed") },
		"lone host after a clear": func(w *world) {
			w.cut()
			w.setAt(2, 0, "missed")
			w.setAt(1, 0, "trial")
			w.setAt(1, 0, "")
		},
		"reissued policy": func(w *world) {
			w.setAt(1, 0, "old")
			w.cut()
			w.setAt(2, 0, "missed")
			w.settle(time.Second)
			stranger := New(w.cores[peerName(1)].cfg)
			stranger.cfg.Name = peerName(9)
			w.step(peerName(1), Message{From: peerName(9), Data: stranger.Step(w.now, Set{}).Send[0].Data})
		},
	} {
		t.Run(name, rapid.MakeCheck(func(rt *rapid.T) {
			w := newWorld(rt, 3)
			w.now = time.Unix(1.8e9, 0)
			w.makePlain(rt, 2, 3)
			history(w)
			for i := range rapid.IntRange(1, 3).Draw(rt, "audits") {
				w.settle(time.Second)
				w.audit(peerName(1), fmt.Sprint("draft ", i))
			}
			inForce := func(peers ...int) {
				for _, i := range peers {
					if d := w.saved[peerName(i)]; d.Text != "missed" {
						rt.Fatalf("peer %d has %+v, want the missed policy", i, d)
					}
				}
			}
			clear(w.parts)
			w.meet()
			w.shuffle(rt, func() { inForce(2, 3) })
			w.settle(time.Minute)
			w.agree()
			inForce(1)
			if lost := w.saved[peerName(1)].Overruled; len(lost) == 0 || !strings.Contains(lost[len(lost)-1].Text, "#draft") {
				rt.Fatalf("overruled are %+v, want the audit", lost)
			}

			w.audit(peerName(1), "again")
			w.deliver()
			for n, d := range w.saved {
				if d.Text != "missed#again" || d.Before == nil || *d.Before != "missed" {
					rt.Fatalf("%s has %+v, want the repeated audit", n, d)
				}
			}
		}))
	}
}

// An audit that has missed nothing reaches a peer that was away, whichever end knows the rule for audits.
func TestAuditReachesReturningPeer(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newWorld(rt, 2)
		w.makePlain(rt, 1, 2)
		texts := rapid.SliceOfN(rapid.SampledFrom([]string{"", "a", "#b"}), 0, 2)
		for _, text := range texts.Draw(rt, "shared") {
			w.setAt(2, 0, text)
		}
		heal := w.cut()
		for _, text := range texts.Draw(rt, "missed") {
			w.setAt(2, 0, text)
		}
		w.audit(peerName(2), "draft")
		want := w.saved[peerName(2)].Text
		heal()
		w.expect(want)
	})
}

// The first policy withstands an unrelated audit, and the second policy the first. A plain peer lets the audit withstand the second.
func TestReissuesOverAuditEnd(t *testing.T) {
	const peers = 12
	x := peerName(100)
	y := peerName(101)
	docs := []Document{
		{Version: 100, Author: x, Text: "first", Knew: []Known{{x, 100}}},
		{Version: 200, Author: y, Text: "second", Knew: []Known{{y, 200}, {x, 100}}},
		{Version: 300, Author: y, Text: "#audit", Knew: []Known{{y, 300}}},
	}
	for seed := range uint64(10) {
		r := rand.New(rand.NewPCG(seed, 1))
		w := newWorld(t, peers)
		w.mail = nil
		w.plain = map[peer.Name]bool{}
		for i := 1; i <= peers; i++ {
			w.plain[peerName(i)] = i%2 == 0
			w.saved[peerName(i)] = docs[i%len(docs)]
			w.start(peerName(i))
		}
		w.meet()
		for count := 0; len(w.mail) > 0; count++ {
			if count > 20000 {
				t.Fatalf("seed %d: the messages do not end", seed)
			}
			i := r.IntN(len(w.mail))
			l := w.mail[i]
			w.mail = slices.Delete(w.mail, i, i+1)
			w.step(l.to, Message{From: l.from, Data: l.data})
		}
		w.settle(time.Minute)
		w.agree()
	}
}
