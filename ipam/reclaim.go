package ipam

import (
	"slices"
	"time"

	"weave.example/weave/peer"
)

// reclaimAt returns the time of the next attempt to remove an unreachable owner, or the zero time if there is none.
func (c *Core) reclaimAt() time.Time {
	var next time.Time
	if c.cfg.ReclaimAfter <= 0 || c.ring == nil || c.left {
		return next
	}
	for _, gone := range c.absentOwners() {
		at := c.peers.away[gone.Name].Add(c.cfg.ReclaimAfter)
		if d := c.elections[gone]; d != nil && d.wants {
			continue
		}
		if tried := c.gossip.reclaimed[gone]; tried.After(at) {
			at = tried
		}
		if next.IsZero() || at.Before(next) {
			next = at
		}
	}
	return next
}

func (c *Core) absentOwners() []Member {
	var out []Member
	for _, s := range c.segs {
		if _, away := c.peers.away[s.Owner.Name]; away && !slices.Contains(out, s.Owner) {
			out = append(out, s.Owner)
		}
	}
	return out
}

// startReclaims starts removing owners that have been unreachable for ReclaimAfter. The reachable owners must be a majority. All
// unreachable owners must have been gone that long, because one of them may have been granted part of the space.
func (c *Core) startReclaims() {
	at := c.reclaimAt()
	if at.IsZero() || c.now.Before(at) {
		return
	}
	owners := c.owners()
	reachable := slices.DeleteFunc(slices.Clone(owners), func(n peer.Name) bool { return !c.isReachable(n) })
	rank := time.Duration(max(0, slices.Index(reachable, c.cfg.Name)))
	absent := c.absentOwners()
	recent := slices.ContainsFunc(absent, func(m Member) bool {
		return c.now.Sub(c.peers.away[m.Name]) < c.cfg.ReclaimAfter
	})
	if c.gossip.reclaimed == nil {
		c.gossip.reclaimed = map[Member]time.Time{}
	}
	for _, gone := range absent {
		due := c.peers.away[gone.Name].Add(c.cfg.ReclaimAfter + rank*ballotTime)
		if tried := c.gossip.reclaimed[gone]; tried.After(due) {
			due = tried
		}
		if c.now.Before(due) {
			c.gossip.reclaimed[gone] = due
			continue
		}
		c.gossip.reclaimed[gone] = c.now.Add(retryEvery + time.Duration(c.rng.Int64N(int64(retryEvery))))
		if !recent && len(reachable) > len(owners)/2 {
			c.beginRemoval(gone, true)
		}
	}
}
