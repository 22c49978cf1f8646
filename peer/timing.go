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
