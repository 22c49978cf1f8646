package stack

import "sync/atomic"

// PortLimits keeps one local port from filling the MAC table or flooding the network. Zero means no limit. Frames for known addresses and
// known group members are not limited.
type PortLimits struct {
	MACs       int32  // MACs learnt per port; further sources are forwarded but not learnt
	Broadcasts uint32 // frames per second to the broadcast address or unknown MACs
	Multicasts uint32 // frames per second to groups without known members
}

// meter counts the frames that a port flooded in the current second.
type meter [2]window

// Indexes into a meter.
const (
	broadcasts = iota
	multicasts
)

// window is a counter for one second: Stamp(32) | count(32).
type window struct{ atomic.Uint64 }

// take counts a frame and reports whether it is within the limit. Windows are fixed, so a burst across a boundary may reach twice the
// limit.
func (w *window) take(now Stamp, limit uint32) bool {
	for {
		was := w.Load()
		if Stamp(was>>32) == now {
			return uint32(was) < limit && uint32(w.Add(1)) <= limit
		}
		if w.CompareAndSwap(was, uint64(now)<<32|1) {
			return true
		}
	}
}

// meters returns a copy of the current meters, with a fresh one for port p.
func (s *Switch) meters(kinds []PortKind, p Port) []*meter {
	if s.limits.Broadcasts == 0 && s.limits.Multicasts == 0 {
		return nil
	}
	next := make([]*meter, len(kinds))
	copy(next, s.plan.Load().meters)
	next[p] = nil
	if kinds[p] == Local {
		next[p] = new(meter)
	}
	return next
}

// flood forwards a frame to the outlet's ports, or drops it if the ingress port has exceeded its limit.
func (s *Switch) flood(to *outlet, p *plan, now Stamp, in Port, what int) Verdict {
	limit := s.limits.Broadcasts
	if what == multicasts {
		limit = s.limits.Multicasts
	}
	if limit > 0 && int(in) < len(p.meters) && p.meters[in] != nil && !p.meters[in][what].take(now, limit) {
		return s.drop(DropStorm)
	}
	return s.spread(to.from(in, p.kind(in)), Flood, DropNoPort)
}

// macsBehind returns the limit of learnt MACs for a port of this kind, or 0 for no limit.
func (s *Switch) macsBehind(kind PortKind) int32 {
	if kind == Local {
		return s.limits.MACs
	}
	return 0
}
