package peer

import (
	"net/netip"
	"time"

	"weave.example/weave/peer/wire"
)

// A distant peer is busy once user space has sent it frames for busyAfter without a pause of busyPause. A shorter burst would be over before
// the path is proven.
const (
	busyAfter = time.Second
	busyPause = 3 * time.Second
	// idleInspections is how often the kernel is inspected within FastTick.Idle.
	idleInspections = 4
)

const textIdle = "no neighbour, in a network of this size, and no steady traffic"

// fastDemand tracks whether the two ends need the kernel path between them.
type fastDemand struct {
	began time.Time // of the current run of frames in user space; zero during a pause
	used  time.Time // when a frame is last known to have passed
	busy  bool      // this end needs the path even without a connection
	asked time.Time // when the peer last reported that it needs the path; zero if it has withdrawn that
}

// count notes the frames that user space has sent since the peer was last described.
func (p *fastPeer) count(now time.Time, in FastPeer) {
	switch {
	case !in.Distant: // the frames to a neighbour include floods, so only the kernel can tell once the connection ends
		p.busy, p.began = p.state == wire.FastOn, time.Time{}
	case in.Frames != p.Frames:
		if p.began.IsZero() {
			p.began = now
		}
		p.used, p.busy = now, p.busy || now.Sub(p.began) >= busyAfter
	case now.Sub(p.used) > busyPause:
		p.began = time.Time{}
	}
}

// idle reports whether this end has no need of the path.
func (p *fastPeer) idle() bool { return p.Distant && !p.busy }

// needed reports whether either end needs the path.
func (p *fastPeer) needed() bool { return !p.idle() || !p.asked.IsZero() }

// expire ends the demand for a path that is not on. A path that is on stays busy until an inspection shows otherwise, and stays asked for
// while the peer's daemon is silent.
func (p *fastPeer) expire(now time.Time, idle time.Duration) {
	if p.state == wire.FastOn {
		return
	}
	p.busy = p.busy && now.Sub(p.used) < idle
	if now.Sub(p.asked) > fastTrial+p.Patience {
		p.asked = time.Time{}
	}
}

// inspected decides which of the distant peers on the path are busy.
func (f *FastPaths) inspected(in FastInspected) {
	for _, p := range f.peers {
		if !p.Distant || p.state != wire.FastOn {
			continue
		}
		for _, a := range append([]netip.Addr{p.at}, p.froms...) {
			p.used = later(p.used, in.Used[a])
		}
		p.busy = in.Began.Sub(p.used) < f.idle
	}
}

// Wants reports whether a peer is on the path or is needed there. The driver must then keep its session alive.
func (f *FastPaths) Wants(n Name) bool {
	p := f.peers[n]
	return p != nil && (p.state != wire.FastOff || p.needed())
}
