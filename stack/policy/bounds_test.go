package policy

import (
	"math"
	"strings"
	"testing"
	"time"

	"weave.example/weave/peer/gossip"
)

// A forged version cannot exhaust the version space: a policy set afterwards still reaches all peers.
func TestVersionsDoNotEnd(t *testing.T) {
	w := newWorld(t, 3)
	one, two := peerName(1), peerName(2)
	w.now = time.Unix(1.8e9, 0)
	w.step(one, Set{Text: "default allow\n"})
	w.settle(time.Minute)
	forged := func(version uint64) {
		d := Document{Version: version, Author: two, Text: "default deny\n", Time: w.now}
		for n := range w.cores {
			w.step(n, Message{From: two, Data: gossip.MarshalProto(&WireMessage{Document: d.wire()})})
		}
	}
	forged(math.MaxUint64)
	if d := w.cores[one].Document(); d.Text != "default allow\n" {
		t.Fatalf("version %d is believed", d.Version)
	}
	forged(plainVersions + 1.8e9*versionsPerSecond) // the highest now
	if d := w.cores[one].Document(); d.Text != "default deny\n" {
		t.Fatalf("the policy is %q", d.Text)
	}
	w.step(one, Set{Text: "default allow\n"})
	w.deliver()
	for n, c := range w.cores {
		if d := c.Document(); d.Text != "default allow\n" {
			t.Errorf("%s has %q in version %d", n, d.Text, d.Version)
		}
	}
}

// answerBytes is the approximate maximum size of the answer to one request.
const answerBytes = 384 << 10

// A peer with many endpoints sends them in parts, and all arrive.
func TestMuchIsToldInParts(t *testing.T) {
	w := newWorld(t, 2)
	one, two := peerName(1), peerName(2)
	for i := range 1000 {
		w.owns[one] = append(w.owns[one], endpoint(i, strings.Repeat("x", 1000)))
	}
	w.step(one, Own{Endpoints: w.owns[one]})
	w.mail = nil // its broadcasts get lost
	w.step(one, Message{From: two, Data: gossip.MarshalProto(&WireMessage{Ask: &WireAsk{Incarnation: w.runs[one]}})})
	size := 0
	for _, l := range w.mail {
		size += len(l.data)
	}
	if size < answerBytes/8 || size > 2*answerBytes {
		t.Errorf("one question has an answer of %d bytes", size)
	}
	w.settle(time.Minute)
	w.agree()
}
