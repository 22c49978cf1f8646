package paths

import (
	"time"

	"weave.example/weave/peer"
)

// maxRest limits the time between two ticks of an overloaded loop.
const maxRest = 4 * time.Second

// lateness measures how late the loop's timer is served, and thins out the ticks of a loop that is late again and again. Each tick sends
// heartbeats that all peers must answer, so ticking on would keep hosts overloaded that share a processor.
type lateness struct {
	due          time.Time     // the timer fires no later than this
	last, before time.Duration // of the last two times that it fired
	ticked       time.Time
}

// reset records that the timer was given a new period; see ticker.New.
func (l *lateness) reset(now time.Time, period time.Duration) { l.due = now.Add(period * 3 / 2) }

// fired records that the timer is served.
func (l *lateness) fired(now time.Time, period time.Duration) {
	l.before, l.last, l.due = l.last, max(now.Sub(l.due), 0), now.Add(period)
}

// at returns how late the loop is.
func (l *lateness) at(now time.Time) time.Duration {
	if l.due.IsZero() {
		return 0
	}
	return max(l.last, now.Sub(l.due))
}

// allows reports whether a tick may run now, and then counts it.
func (l *lateness) allows(now time.Time) bool {
	if late := min(l.last, l.before); late > peer.PaceBusy && now.Sub(l.ticked) < min(4*late, maxRest) {
		return false
	}
	l.ticked = now
	return true
}
