package peer

import (
	"math"
	"time"
)

const (
	lagMax      = 8 * time.Second
	lagHalfLife = 4 * time.Second
)

// lag estimates how long an overloaded host delays a heartbeat. It rises at once to each delay and then decays.
type lag struct {
	peak time.Duration
	at   time.Time
	// hold makes the half-life at least this many times the peak. It is for delays whose samples get rarer as they get longer.
	hold int
}

func (l *lag) add(now time.Time, delay time.Duration) {
	if delay = min(delay, lagMax); delay > l.get(now) {
		l.peak, l.at = delay, now
	}
}

func (l *lag) get(now time.Time) time.Duration {
	halfLife := max(lagHalfLife, time.Duration(l.hold)*l.peak)
	return time.Duration(float64(l.peak) * math.Exp2(-max(now.Sub(l.at), 0).Seconds()/halfLife.Seconds()))
}
