package policies

import (
	"log/slog"
	"testing"
	"time"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack/filter"
)

// A full connection table is a failure until no flow has missed it for a while, or the policy is gone.
func TestFullTableIsAFailure(t *testing.T) {
	board, log := failure.NewBoard(slog.New(slog.DiscardHandler))
	defer board.Close()
	l := &Enforcer{log: log, doc: &filter.Document{}}
	check := func(count uint64, want int) {
		t.Helper()
		l.noteUntracked(count)
		if got := board.Texts(); len(got) != want {
			t.Errorf("at the count %d, the failures are %q", count, got)
		}
	}
	check(0, 0)
	check(1, 1)
	check(1, 1)
	l.untracked.until = time.Now()
	check(1, 0)
	check(2, 1)
	l.doc = nil
	check(2, 0)
}

// What the kernel has counted before the daemon's start is no failure.
func TestEarlierOverflowIsNoFailure(t *testing.T) {
	board, log := failure.NewBoard(slog.New(slog.DiscardHandler))
	defer board.Close()
	l := &Enforcer{log: log, doc: &filter.Document{}}
	l.Bridge = new(netlink.Host)
	for failures, count := range []uint64{1000, 1001} {
		l.noteCounted(count)
		if got := board.Texts(); len(got) != failures {
			t.Errorf("at the count %d, the failures are %q", count, got)
		}
	}
}
