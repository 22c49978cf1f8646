package dataplane

import (
	"slices"
	"time"

	"weave.example/weave/peer"
)

// silentAfter is how long a peer may send nothing before its containers count as unreachable. An idle path has a heartbeat every five
// seconds.
const silentAfter = 8 * time.Second

// Silent returns the sorted peers that the mesh still has, but that no path reaches. It is safe for concurrent use, and the result must
// not be modified.
func (c *Carried) Silent() []peer.Name {
	if p := c.silent.Load(); p != nil {
		return *p
	}
	return nil
}

// noteSilent updates Silent.
func (l *SessionLoop) noteSilent(now time.Time) {
	var all []peer.Name
	for _, p := range l.Book.peers {
		on, _ := l.Fast.state(p.Name)
		if !on && p.gone.IsZero() && !p.desired.distant && !p.roundTrip.IsZero() && now.Sub(l.lastHeard(p)) > silentAfter {
			all = append(all, p.Name)
		}
	}
	slices.SortFunc(all, peer.Name.Compare)
	if c := &l.Fast.Carried; !slices.Equal(all, c.Silent()) {
		c.silent.Store(new(all))
		c.notify()
	}
}
