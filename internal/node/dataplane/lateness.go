package dataplane

import (
	"sync/atomic"
	"time"

	"weave.example/weave/peer"
)

// maxRest limits the time between two ticks of an overloaded loop.
const maxRest = 4 * time.Second

// A late loop runs up a debt of time, at most pauseDebt at once, because one pause may be a signal or a snapshot. A punctual loop repays
// 1/debtRepaid of each period. The host is short of processor time from a debt of shortDebt until the debt is paid.
const (
	shortDebt  = 4 * time.Second
	pauseDebt  = shortDebt / 2
	debtRepaid = 8
)

// TextShort describes a host whose daemon is late again and again.
const TextShort = "this host is short of processor time, so weave runs late and notices faults later; reduce the load, or raise weave's CPU limit"

// lateness measures how late the loop's timer is served, and thins out the ticks of a loop that is late again and again. Each tick sends
// heartbeats that all peers must answer, so ticking on would keep hosts overloaded that share a processor.
type lateness struct {
	due          time.Time     // the timer fires no later than this
	last, before time.Duration // of the last two times that it fired
	ticked       time.Time
	debt         time.Duration
	short        atomic.Bool
}

// reset records that the timer was given a new period.
func (l *lateness) reset(now time.Time, period time.Duration) { l.due = now.Add(period) }

// fired records that the timer is served.
func (l *lateness) fired(now time.Time, period time.Duration) {
	l.before, l.last, l.due = l.last, max(now.Sub(l.due), 0), now.Add(period)
}

// account adds the last firing to the debt, and reports whether that has changed short.
func (l *lateness) account(period time.Duration) (changed bool) {
	if l.last > peer.PaceBusy {
		l.debt = min(l.debt+min(l.last, pauseDebt), shortDebt)
	} else {
		l.debt = max(l.debt-period/debtRepaid, 0)
	}
	short := l.debt == shortDebt || l.short.Load() && l.debt > 0
	return l.short.Swap(short) != short
}

// noteShortage logs when a shortage of processor time begins and ends.
func (l *SessionLoop) noteShortage(period time.Duration) {
	switch {
	case !l.late.account(period):
	case l.Short():
		l.Log.Warn(TextShort, "late", l.late.last.Round(time.Millisecond))
	default:
		l.Log.Info("this host has enough processor time again")
	}
}

// Short reports whether the host is short of processor time. It is safe for concurrent use.
func (l *SessionLoop) Short() bool { return l.late.short.Load() }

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
