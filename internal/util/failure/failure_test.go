package failure

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var errBusy = errors.New("busy")

func shows(t *testing.T, b *Board, want ...string) {
	t.Helper()
	if got := b.Texts(); !slices.Equal(got, want) {
		t.Errorf("the board shows %q, want %q", got, want)
	}
}

// pass lets the bubble's time pass.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func TestNote(t *testing.T) {
	var out bytes.Buffer
	outer, log := NewBoard(slog.New(slog.NewTextHandler(&out, nil)))
	Note(log, errBusy, "cannot save")
	b, log := NewBoard(log)
	segment := log.With("part", "ports", "segment", 2)
	for range 2 {
		Note(segment, errors.Join(errBusy, errBusy), "cannot guard", "port", "a")
	}
	Note(segment, errBusy, "cannot guard", "port", "b")
	Note(log, nil, "cannot guard", "port", "a")
	shows(t, b, "cannot save: busy", "cannot guard (segment 2, port a): busy; busy", "cannot guard (segment 2, port b): busy")
	Note(segment, nil, "cannot guard", "port", "a")
	Drop(log, "port", "c")
	shows(t, b, "cannot save: busy", "cannot guard (segment 2, port b): busy")
	Drop(segment)
	shows(t, b, "cannot save: busy")
	shows(t, outer, "cannot save: busy")
	if strings.Count(out.String(), "level=WARN") != 3 || strings.Count(out.String(), "level=INFO") != 1 {
		t.Errorf("the log has\n%s", &out)
	}
}

func TestTry(t *testing.T) {
	for name, end := range map[string]func(log *slog.Logger, works *atomic.Bool, cancel func()){
		"success":     func(_ *slog.Logger, works *atomic.Bool, _ func()) { works.Store(true) },
		"context":     func(_ *slog.Logger, _ *atomic.Bool, cancel func()) { cancel() },
		"later note":  func(log *slog.Logger, _ *atomic.Bool, _ func()) { Note(log, nil, "cannot listen", "port", 53) },
		"its subject": func(log *slog.Logger, _ *atomic.Bool, _ func()) { Drop(log, "port", 53) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, log := NewBoard(slog.New(slog.DiscardHandler))
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				var works atomic.Bool
				var calls atomic.Int32
				err := Try(ctx, log, func() error {
					calls.Add(1)
					if works.Load() {
						return nil
					}
					return errBusy
				}, "cannot listen", "port", 53)
				pass(time.Hour)
				if n := calls.Load(); err != errBusy || n < 120 || n > 130 {
					t.Errorf("Try returned %v, and made %d attempts in an hour", err, n)
				}
				shows(t, b, "cannot listen (port 53): busy")
				end(log, &works, cancel)
				pass(longestPause)
				shows(t, b)
				made := calls.Load()
				pass(time.Hour)
				if calls.Load() != made {
					t.Error("the attempts go on")
				}
			})
		})
	}
}

func TestCloseEndsAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, log := NewBoard(slog.New(slog.DiscardHandler))
		calls := 0
		for range 2 {
			_ = Try(t.Context(), log, func() error { calls++; return errBusy }, "cannot listen")
			b.Close()
		}
		pass(time.Hour)
		if calls != 2 {
			t.Errorf("%d calls, want 2", calls)
		}
	})
}
