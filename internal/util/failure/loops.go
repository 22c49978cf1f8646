package failure

import (
	"context"
	"log/slog"
	"time"
)

// Resume is like Try after a first attempt of the caller, whose result is err. It never calls do itself, so the caller may hold a lock that
// do takes.
func Resume(ctx context.Context, log *slog.Logger, err error, do func() error, text string, args ...any) {
	attempted := false
	_ = Try(ctx, log, func() error {
		if attempted {
			return do()
		}
		attempted = true
		return err
	}, text, args...)
}

// Supervise calls run, which works until ctx ends, and calls it again after each error. The failure lasts until a call has run for a
// second. Supervise returns when run returns nil or ctx ends.
func Supervise(ctx context.Context, log *slog.Logger, run func(context.Context) error, text string, args ...any) {
	defer Note(log, nil, text, args...)
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		running := time.AfterFunc(firstPause, func() { Note(log, nil, text, args...) })
		err := run(ctx)
		if !running.Stop() {
			pause = firstPause
		}
		if err == nil || ctx.Err() != nil {
			return
		}
		Note(log, err, text, args...)
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}
