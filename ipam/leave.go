package ipam

import (
	"time"

	"weave.example/weave/peer"
)

// handover is a HandOver request that waits for the successor's acknowledgement.
type handover struct {
	id        ReqID
	successor Member
	next      time.Time
	until     time.Time
}

// handOver gives all local space to a successor. It prefers a reachable owner, then any reachable peer, then any owner.
func (c *Core) handOver(id ReqID) {
	successor, found := c.chooseSuccessor()
	if !found {
		c.reply(Reply{ID: id})
		return
	}
	c.left = true
	c.dropRequests(func(*request) bool { return true }, "this peer hands its addresses over; it is to be reset")
	c.mergeRing(c.cfg.Name, Delta{Genesis: c.ring.genesis, Tombs: map[Member]Member{c.self: successor}})
	c.event(LevelInfo, "handed all addresses over", "heir", c.label(successor.Name))
	c.sendAll()
	c.work.handover = &handover{id: id, successor: successor, next: c.now, until: c.now.Add(handoverTime)}
}

func (c *Core) chooseSuccessor() (Member, bool) {
	if c.ring == nil || c.space.size == 0 || c.left {
		return Member{}, false
	}
	var best Member
	rank := 0
	consider := func(m Member, r int) {
		if m.Name != c.cfg.Name && r > rank {
			best, rank = m, r
		}
	}
	for _, s := range c.segs {
		r := 1
		if c.isReachable(s.Owner.Name) {
			r = 3
		}
		consider(s.Owner, r)
	}
	for _, n := range c.pickSome(c.reachableAllocators(), len(c.peers.heard)) {
		consider(Member{n, c.ring.nextIncarnation(n)}, 2)
	}
	return best, rank > 0
}

func (c *Core) reachableAllocators() []peer.Name {
	var out []peer.Name
	for n, o := range c.peers.heard {
		if o.genesis == c.ring.genesis.ID() || o.genesis == 0 {
			out = append(out, n)
		}
	}
	return out
}

// runHandover resends the ring until the successor has it, becomes unreachable, or the time is up.
func (c *Core) runHandover() {
	h := c.work.handover
	if h == nil {
		return
	}
	o := c.peers.heard[h.successor.Name]
	done := o != nil && o.sum == c.ring.sum
	if done || !c.now.Before(h.until) || !c.isReachable(h.successor.Name) {
		c.work.handover = nil
		c.reply(Reply{ID: h.id, Text: h.successor.Name.String()})
		if !done {
			c.event(LevelWarn, "the heir has not said that it knows", "heir", c.label(h.successor.Name))
		}
		return
	}
	if !c.now.Before(h.next) {
		delete(c.gossip.stateSent, h.successor.Name)
		c.sendState(h.successor.Name, true)
		h.next = c.now.Add(handoverTime / 6)
	}
}
