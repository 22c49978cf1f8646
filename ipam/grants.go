package ipam

import "weave.example/weave/peer"

// sharesRing reports whether peer n, whose ring has the given genesis, has this ring, has none, or is joining this ring.
func (c *Core) sharesRing(n peer.Name, genesis uint64) bool {
	if c.ring == nil || genesis == 0 || genesis == c.ring.genesis.ID() {
		return true
	}
	o := c.peers.heard[n]
	return o != nil && o.joining == c.ring.genesis.ID()
}

// grantUsed grants peer n the free local addresses that it uses, provided it has this ring or is joining it. Addresses that both peers use
// are recorded as shared.
func (c *Core) grantUsed(n peer.Name) {
	o := c.peers.heard[n]
	if c.ring == nil || c.left || c.fenced() || !c.sharesRing(n, o.genesis) {
		return
	}
	c.noteUsed(n, o.used)
	c.giveFree(Member{n, max(c.ring.nextIncarnation(n), o.incarnation)}, o.used)
}

// forgetOwned removes a peer's own space from its reported usage. It does nothing while one of the two peers is switching rings, because
// the peer may not own that space in the other ring.
func (c *Core) forgetOwned(n peer.Name, o *peerState) {
	if c.ring == nil || o.genesis != c.ring.genesis.ID() || o.joining != 0 || !c.upToDate(o) {
		return
	}
	for _, s := range c.segs {
		if s.Owner.Name == n {
			o.used = without(o.used, s.span())
		}
	}
}

// noteGifts removes from a peer's reported usage the addresses that it just granted to this peer. Otherwise the two would grant them back
// and forth forever.
func (c *Core) noteGifts(from peer.Name, news []Entry) {
	o := c.peers.heard[from]
	if o == nil || len(o.used) == 0 {
		return
	}
	for _, e := range news {
		if was, known := ownerAt(c.segs, e.Start); e.Owner == c.self && known && was.Owner.Name == from {
			o.used = without(o.used, e.span())
		}
	}
}

// runGrants grants other peers the addresses that they use in newly acquired space.
func (c *Core) runGrants() {
	if !c.work.grown {
		return
	}
	c.work.grown = false
	for _, n := range sortedNames(c.peers.heard) {
		if o := c.peers.heard[n]; len(o.used) > 0 {
			c.forgetOwned(n, o)
			c.grantUsed(n)
		}
	}
	c.work.grown = false // the grants above set it again
}

// giveFree grants a member the free local addresses within runs, and broadcasts the change.
func (c *Core) giveFree(to Member, runs []span) {
	d := Delta{Genesis: c.ring.genesis}
	for _, run := range disjoint(runs) {
		for _, s := range c.space.gaps(run) {
			d.Entries = append(d.Entries, c.ring.give(c.self, to, s)...)
			c.out.count.Given += s.size()
		}
	}
	if len(d.Entries) == 0 {
		return
	}
	c.saveDelta(d)
	c.ringChanged()
	for len(d.Entries) > chunkEntries {
		c.broadcast(Delta{Genesis: d.Genesis, Entries: d.Entries[:chunkEntries]})
		d.Entries = d.Entries[chunkEntries:]
	}
	c.broadcast(d)
}
