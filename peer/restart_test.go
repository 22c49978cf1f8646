package peer

import (
	"slices"
	"testing"
	"time"

	"weave.example/weave/peer/wire"
)

func TestDebounceStartsQuickly(t *testing.T) {
	const ms = time.Millisecond
	now := time.Unix(1000, 0)
	var d debounce
	waits := func(n int, wait time.Duration, hurry bool) (all []time.Duration) {
		now = now.Add(2 * quietTime)
		for range n {
			d.done(now, hurry)
			d.touch(now, wait)
			all, now = append(all, d.changeDue().Sub(now)), d.changeDue()
		}
		return all
	}
	want := append([]time.Duration{2 * ms, 4 * ms, 8 * ms, 16 * ms, 32 * ms, 64 * ms}, slices.Repeat([]time.Duration{100 * ms}, 94)...)
	for range 2 {
		if got := waits(len(want), 100*ms, true); !slices.Equal(got, want) {
			t.Errorf("waits %v", got)
		}
	}
	if got := waits(1, 100*ms, false); got[0] != 100*ms {
		t.Errorf("without hurry: %v", got)
	}
	if got := waits(1, rttInterval, true); got[0] != rttInterval {
		t.Errorf("a change that has time: %v", got)
	}
}

// The heartbeats that a restarted peer could not open are repeated as soon as it is heard.
func TestFirstPathProbesTheOthers(t *testing.T) {
	now, stream := time.Unix(1000, 0), Candidate{Kind: CandidateStream}
	var p Paths
	p.Offer([]Candidate{direct(1), stream})
	for _, w := range p.Tick(now, true) {
		p.Sent(now, w)
	}
	p.Seen(now, stream)
	if due := p.Tick(now, true); p.Best() != stream || !slices.Contains(due, direct(1)) {
		t.Errorf("best %v, due %v", p.Best(), due)
	}
}

// A restarted host often connects twice to one peer. What it has requested on the connection that closes, it requests again.
func TestRequestsEndWithTheirConnection(t *testing.T) {
	b := newBench(t, testConfig(1))
	far := Name{2, 0, 0, 0, 0, 9}
	digest := &wire.Control{Kind: &wire.Control_Digest{Digest: &wire.Digest{Entries: []*wire.Digest_Entry{{Name: far[:], Version: 1}}}}}
	asks := func(c ConnID) bool {
		b.step(Received{Conn: c, Message: digest})
		return len(sent[*wire.Control_Want](b.fx, c)) > 0
	}
	b.join(1, newRemote(2), "")
	b.join(2, newRemote(3), "")
	if !asks(1) || asks(2) {
		t.Fatal("the record is not requested exactly once")
	}
	b.step(ConnDown{Conn: 1, Reason: "closed"})
	if !asks(2) {
		t.Error("the record is not requested again")
	}
}
