package ticker

import (
	"context"
	"iter"
	"time"
)

// Every yields a tick each period until ctx ends. Like time.Ticker it drops ticks for a slow receiver.
func Every(ctx context.Context, period time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		t := time.NewTicker(period)
		defer t.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case at := <-t.C:
				if !yield(at) {
					return
				}
			}
		}
	}
}
