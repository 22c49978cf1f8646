package ticker

import (
	"context"
	"testing"
	"time"

	"weave.example/weave/internal/testing/skip"
)

// Tickers whose periods are multiples of each other tick together. A stopped ticker is silent, and stopping the last closes the clock.
func TestTicksComeTogether(t *testing.T) {
	const period = 20 * time.Millisecond
	short, long, stopped := New(period), New(3*period), New(period)
	if short.timer != nil {
		skip.Because(t, "no timerfd here")
	}
	stopped.Stop()
	var before time.Time
	for together := 0; together < 3; {
		now := <-short.C
		select {
		case at := <-long.C:
			if !at.Equal(now) && !at.Equal(before) { // the short one's is sent first
				t.Fatalf("a long tick at %v, short ones at %v and %v", at, before, now)
			}
			together++
		default:
		}
		before = now
	}
	select {
	case <-stopped.C:
		t.Error("a stopped ticker ticks")
	default:
	}
	short.Stop()
	long.Stop()
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.clock != nil || len(all.list) > 0 {
		t.Errorf("the clock runs on for %d tickers", len(all.list))
	}
}

// Every ends with its context, and breaking out of the loop stops the ticker.
func TestEvery(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ticks := 0
	for range Every(ctx, 5*time.Millisecond) {
		if ticks++; ticks == 3 {
			cancel()
		}
	}
	if ticks < 3 {
		t.Errorf("%d ticks", ticks)
	}
	for range Every(t.Context(), 5*time.Millisecond) {
		break
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if len(all.list) > 0 {
		t.Error("ticks go on")
	}
}

// A slow receiver gets one pending tick and then continues on schedule.
func TestSlowReceiver(t *testing.T) {
	const period = 10 * time.Millisecond
	tick, other := New(period), New(period)
	defer tick.Stop()
	defer other.Stop()
	for range 5 {
		<-other.C
	}
	first := <-tick.C
	if second := <-tick.C; second.Sub(first) < period/2 {
		t.Errorf("a tick that was missed came late: %v after the one before", second.Sub(first))
	}
}

// Reset moves the next tick forward.
func TestReset(t *testing.T) {
	tick := New(time.Hour)
	defer tick.Stop()
	began := time.Now()
	tick.Reset(10 * time.Millisecond)
	if <-tick.C; time.Since(began) > time.Minute {
		t.Errorf("the first tick after a reset took %v", time.Since(began))
	}
}
