package peer

import "time"

const (
	firstHold = 2 * time.Millisecond
	quietTime = time.Second
)

// debounce batches changes, so that the work they cause is done at a limited rate. After quietTime without work, the wait starts at
// firstHold and doubles with each run, as in OSPF's throttling of route computations. A restart is a short chain of changes that depend on
// each other, and relayed traffic waits for the last.
type debounce struct {
	changedAt time.Time     // of the first pending change; zero if there is none
	wait      time.Duration // minimum time from lastAt until the pending changes are processed
	lastAt    time.Time     // when the work was last done
	hold      time.Duration // shortens a wait of up to quietTime; 0 = none
}

// done records that the pending changes are processed. Without hurry the next ones wait in full.
func (d *debounce) done(now time.Time, hurry bool) {
	switch {
	case hurry && now.Sub(d.lastAt) > quietTime:
		d.hold = firstHold
	case hurry && d.hold < quietTime:
		d.hold *= 2
	default:
		d.hold = 0
	}
	d.changedAt, d.lastAt = time.Time{}, now
}

// delay returns the time from lastAt until the pending changes are processed.
func (d *debounce) delay() time.Duration {
	if d.hold == 0 || d.wait > quietTime {
		return d.wait
	}
	return min(d.wait, d.hold)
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
	return later(d.changedAt, d.lastAt.Add(d.delay()))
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
