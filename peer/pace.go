package peer

import (
	"time"

	"weave.example/weave/peer/wire"
)

// Intervals at which the driver calls Paths.Tick and sends FastTick.
const (
	PaceBusy    = 250 * time.Millisecond // frames are flowing, or a path is being probed or is overdue
	PaceWaiting = 500 * time.Millisecond // heartbeats are in flight
	PaceIdle    = time.Second
	// tickSlack is how early a tick performs work that is almost due, because the next tick would be too late.
	tickSlack = 50 * time.Millisecond
)

// Pace returns the time until the next Tick is due.
func (p *Paths) Pace() time.Duration {
	pace := PaceIdle
	link := p.Link()
	for _, s := range p.candidates {
		switch every := s.interval(s.candidate == p.best || s.candidate == link, p.active); {
		case every > heartbeatFast:
		case s.up && s.unanswered == 1 && !p.active && s.MTU.Settled():
			pace = min(pace, PaceWaiting)
		default:
			return PaceBusy
		}
	}
	return pace
}

// Pace returns the time until the next FastTick is due.
func (f *FastPaths) Pace(now time.Time) time.Duration {
	pace := PaceIdle
	for _, p := range f.peers {
		switch {
		case p.state == wire.FastOff:
		case p.state == wire.FastProbing, p.alive && now.Sub(p.acked) > fastProven:
			return PaceBusy
		default:
			pace = PaceWaiting // the heartbeat interval
		}
	}
	return pace
}
