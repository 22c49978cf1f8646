package ticker

import (
	"context"
	"testing"
	"time"
)

// Every ends with its context, or when the loop breaks.
func TestEvery(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ticks := 0
	for range Every(ctx, 5*time.Millisecond) {
		ticks++
		if ticks == 3 {
			cancel()
		}
	}
	if ticks < 3 {
		t.Errorf("%d ticks", ticks)
	}
	for range Every(t.Context(), 5*time.Millisecond) {
		break
	}
}
