package failure

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestResumeUnderLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, log := NewBoard(slog.New(slog.DiscardHandler))
		var mu sync.Mutex
		mu.Lock()
		Resume(t.Context(), log, errBusy, func() error {
			mu.Lock()
			defer mu.Unlock()
			return nil
		}, "cannot guard")
		mu.Unlock()
		shows(t, b, "cannot guard: busy")
		pass(firstPause)
		shows(t, b)
	})
}

func TestSupervise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, log := NewBoard(slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(t.Context())
		var works atomic.Bool
		crash := make(chan error)
		go Supervise(ctx, log, func(context.Context) error {
			if works.Load() {
				return <-crash
			}
			return errBusy
		}, "cannot serve")
		pass(time.Hour)
		shows(t, b, "cannot serve: busy")
		works.Store(true)
		pass(longestPause + firstPause)
		shows(t, b)
		crash <- errBusy
		synctest.Wait()
		shows(t, b, "cannot serve: busy")
		cancel()
		synctest.Wait()
		shows(t, b)
	})
}
