package peer

import "time"

// debounce batches changes, so that the work they cause is done at a limited rate.
type debounce struct {
	changedAt time.Time     // of the first pending change; zero if there is none
	wait      time.Duration // minimum time from lastAt until the pending changes are processed
	lastAt    time.Time     // when the work was last done
}

// touch records a change. The shortest wait of all pending changes applies.
func (d *debounce) touch(now time.Time, wait time.Duration) {
	if d.changedAt.IsZero() {
		d.changedAt, d.wait = now, wait
	}
	d.wait = min(d.wait, wait)
}

// changeDue returns when the pending changes are due, or zero if there are none.
func (d *debounce) changeDue() time.Time {
	if d.changedAt.IsZero() {
		return time.Time{}
	}
	return later(d.changedAt, d.lastAt.Add(d.wait))
}

// earlier returns the earlier of two times. The zero time means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// Intervals at which the driver calls Paths.Tick and sends FastTick.
const (
	PaceBusy    = 250 * time.Millisecond // frames are flowing, or a path is being probed or is overdue
	PaceWaiting = 500 * time.Millisecond // heartbeats are in flight
	PaceIdle    = time.Second
	// tickSlack is how early a tick performs work that is almost due, because the next tick would be too late.
	tickSlack = 50 * time.Millisecond
)
