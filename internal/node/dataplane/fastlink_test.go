package dataplane

import (
	"crypto/rand"
	"errors"
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/peer"
	"weave.example/weave/peer/wire"
)

var linkA, linkB = netip.MustParseAddr("192.0.2.2"), netip.MustParseAddr("198.51.100.2")

// The kernel path follows a better link ever more slowly, so that two links of the same speed cost few moves.
func TestMovesBackOff(t *testing.T) {
	k := fastLink{used: linkB}
	k.observe([]netip.Addr{linkA})
	now := time.Now()
	wait := func(better netip.Addr, limit time.Duration) (took time.Duration) {
		for took < limit && !k.leaves(now, linkA, better, false) {
			now = now.Add(time.Second)
			took += time.Second
		}
		return took
	}
	for _, c := range []struct {
		better      netip.Addr
		limit, want time.Duration
	}{
		{linkB, time.Hour, linkSteady},
		{linkB, time.Hour, 2 * linkSteady},
		{linkA, time.Minute, time.Minute},
		{linkB, time.Hour, 4 * linkSteady},
		{linkA, time.Hour, time.Hour},
		{linkB, time.Hour, linkSteady},
	} {
		if got := wait(c.better, c.limit); got != c.want {
			t.Fatalf("for %v it waits %v, want %v", c.better, got, c.want)
		}
	}
	k.leaves(now, linkB, linkB, false)
	k.observe([]netip.Addr{linkA, linkB})
	if got := wait(linkB, time.Hour); got != linkProven {
		t.Errorf("without an outage it waits %v, want %v", got, linkProven)
	}
}

// A probe whose packets get lost is reported by their kind, also during the next one. That one takes the link that worked last.
func TestBlockedProbe(t *testing.T) {
	for want, encrypt := range map[string]bool{api.BlockedVXLAN: false, api.BlockedIPsec: true} {
		name := peer.Name{2}
		l := &SessionLoop{Fast: &Fastdp{Core: peer.NewFastPaths(rand.Reader)}}
		a, _ := newStreamEnds(t)
		a.connect(t, 1)
		p := a.sessions.named(a.other.name)
		p.Name = name
		now := time.Now()
		p.link = fastLink{used: linkB, usedAt: now}
		var values []string
		var tried []netip.Addr
		for range 40 {
			now = now.Add(peer.PaceBusy)
			at := l.fastAddress(p, []netip.Addr{linkA, linkB}, now)
			l.Fast.Core.Step(now, peer.FastPeer{Name: name, At: at, Encrypt: encrypt, Connected: true})
			if len(l.Fast.Core.Step(now, peer.FastTick{}).Opened) > 0 {
				tried = append(tried, at)
			}
			if l.Fast.Core.At(name).IsValid() {
				l.Fast.Core.Step(now, peer.FastReported{Name: name, Report: wire.FastReport{State: wire.FastProbing}, RoundTrip: now})
			}
			if v := l.Fast.blocked(name); len(values) == 0 || v != values[len(values)-1] {
				values = append(values, v)
			}
		}
		if len(values) != 2 || values[0] != api.BlockedUntried || values[1] != want {
			t.Errorf("Blocked was %q, want untried and %s", values, want)
		}
		if len(tried) != 2 || tried[0] != linkA || tried[1] != linkB {
			t.Errorf("tried %v", tried)
		}
	}
}

// A change that the kernel refuses is a failure, and is repeated until it succeeds or another takes its place.
func TestFailedChangesAreRepeated(t *testing.T) {
	board, log := failure.NewBoard(slog.New(slog.DiscardHandler))
	f := &Fastdp{Log: log}
	now := time.Now()
	err := errors.New("out of memory")
	f.try(fastChange{textFlood, linkA}, func() error { return err })
	f.try(fastChange{textFlood, linkB}, func() error { return errors.New("outdated") })
	f.try(fastChange{textFlood, linkB}, func() error { return nil })
	f.repeatFailed(nil, now)
	if got := board.Texts(); len(got) != 1 {
		t.Errorf("failures: %q", got)
	}
	err = nil
	f.repeatFailed(nil, now.Add(repeatInterval))
	if got := board.Texts(); len(got) != 0 {
		t.Errorf("failures in the end: %q", got)
	}
}
