package policy

import (
	"math"
	"strings"
	"testing"
	"time"

	"weave.example/weave/peer/gossip"
)

// A burst of short requests gets few answers, whatever versions they claim.
func TestQuestionsAreAnsweredNowAndThen(t *testing.T) {
	w := newWorld(t, 2)
	one, two := peerName(1), peerName(2)
	for i := range 2000 {
		w.owns[one] = append(w.owns[one], endpoint(i, strings.Repeat("x", 500)))
	}
	w.step(one, Set{Text: "default allow\n" + strings.Repeat("#", 100<<10)})
	w.step(one, Own{Endpoints: w.owns[one]})
	w.settle(time.Minute)
	asked, answered := 0, 0
	for i := range uint64(30) {
		for _, m := range []*WireMessage{
			{Ask: &WireAsk{Incarnation: w.runs[one]}}, {Ask: &WireAsk{Incarnation: w.runs[one], Since: math.MaxUint64 - 100 + i}}, {Digest: &WireDigest{Sum: i + 1}},
		} {
			data := gossip.MarshalProto(m)
			w.step(one, Message{From: two, Data: data})
			asked += len(data)
		}
	}
	for _, l := range w.mail {
		answered += len(l.data)
	}
	if limit := 2*(100<<10) + 2*answerBytes; answered == 0 || answered > limit {
		t.Errorf("questions of %d bytes have answers of %d, more than %d", asked, answered, limit)
	}
	w.settle(time.Minute)
	w.agree()
}

// A host whose saved policy has the maximum version accepts a new policy.
func TestLockedPolicyIsOpened(t *testing.T) {
	w := newWorld(t, 2)
	w.now = time.Unix(1.8e9, 0)
	for n := range w.cores {
		w.saved[n] = Document{Version: math.MaxUint64, Author: peerName(2), Text: "default deny\n", Time: w.now}
		w.start(n)
	}
	w.meet()
	if d := w.cores[peerName(1)].Document(); d.Text != "default deny\n" {
		t.Errorf("what was in force is %q", d.Text)
	}
	w.step(peerName(1), Set{Text: "default allow\n"})
	w.settle(time.Minute)
	w.agree()
	if d := w.cores[peerName(2)].Document(); d.Text != "default allow\n" {
		t.Errorf("the policy is %q in version %d", d.Text, d.Version)
	}
}
