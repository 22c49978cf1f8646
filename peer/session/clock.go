package session

import (
	"sync/atomic"
	"time"
)

// stamp is a time in nanoseconds since just before the Clock's start. 0 means never.
type stamp = int64

// Clock is the coarse clock of the hot path. It costs one atomic load per message instead of reading the system clock. The driver advances
// it before each batch (or about every 100 ms), and every Step advances it. It never goes back, and is safe for concurrent use.
type Clock struct {
	start time.Time
	now   atomic.Int64
}

// NewClock returns a clock that starts at start. Pass time.Now(), whose monotonic reading makes the clock immune to changes of the wall
// clock.
func NewClock(start time.Time) *Clock {
	c := &Clock{start: start.Add(-1)}
	c.now.Store(1)
	return c
}

// Advance moves the clock forward to now. An earlier time has no effect.
func (c *Clock) Advance(now time.Time) {
	next := int64(now.Sub(c.start))
	for {
		old := c.now.Load()
		if next <= old || c.now.CompareAndSwap(old, next) {
			return
		}
	}
}

func (c *Clock) stamp() stamp { return c.now.Load() }

func (c *Clock) time(at stamp) time.Time { return c.start.Add(time.Duration(at)) }
