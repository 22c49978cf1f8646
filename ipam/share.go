package ipam

import (
	"net/netip"
	"slices"

	"weave.example/weave/peer"
)

// A peer's share of a subnet starts small, so that little is lost if the peer vanishes. It doubles before it is used up, so that the peer
// can start containers alone.
const (
	// The first grant is 1/firstPart of the subnet, and at most firstShare addresses.
	firstPart  = 64
	firstShare = 256
	// A peer asks ahead when at most 1/aheadAt of its share is free, and gets at most 1/aheadPart of what the owner has free.
	aheadAt   = 3
	aheadPart = 8
)

// grantShare answers a request for space in a subnet.
func (c *Core) grantShare(q inquiry, subnet netip.Prefix) {
	whole, _ := spanOf(subnet).intersect(c.space.ranges)
	most := max(min(whole.size()/firstPart, firstShare), c.shareOf(q.from, whole), 1)
	switch {
	case q.Ask.GetAhead():
		most = min(most, sizeOf(c.space.gaps(whole))/aheadPart)
	case c.cfg.Init.Provisional:
		most = whole.size()
	}
	if block, some := c.space.spare(subnet, most); some {
		if c.cfg.Init.Provisional { // only the last address
			block, _ = block.intersect(hosts(subnet))
			block.first = block.last
		}
		c.donate(q, []span{block})
	} else if q.Ask.Borrow != nil && c.role() != roleEphemeral {
		c.lendAny(q, subnet)
	} else {
		c.refuse(q, textNoneFree, nil)
	}
}

// shareOf returns how many addresses a peer owns within a span.
func (c *Core) shareOf(n peer.Name, within span) (size uint64) {
	for _, s := range c.segs {
		if m, some := s.span().intersect(within); some && s.Owner.Name == n {
			size += m.size()
		}
	}
	return size
}

// askAhead asks once for more of a subnet if this peer has little left from the address next on. Nobody waits for the answer.
func (c *Core) askAhead(subnet netip.Prefix, next uint32) {
	if c.now.Before(c.work.ahead) || len(c.owners) < 2 || c.cfg.Init.Provisional || c.role() == roleEphemeral {
		return
	}
	if sizeOf(c.space.gaps(span{next, hosts(subnet).last}))*aheadAt > c.shareOf(c.cfg.Name, spanOf(subnet)) {
		return
	}
	c.work.ahead = c.now.Add(askTimeout)
	weights, _ := c.candidates(&spaceRequest{target: subnet})
	if len(weights) == 0 {
		return
	}
	n := c.choose(weights)
	a := c.newAsk(subnet)
	a.Ahead = true
	c.send(n, &WireMessage{Ask: a})
}

// freeIn returns the local addresses within runs that can be granted.
func (c *Core) freeIn(runs []span) (free []span) {
	for _, run := range disjoint(runs) {
		free = append(free, c.space.gaps(run)...)
	}
	return free
}

// give transfers parts of the local space to a member, and broadcasts the change.
func (c *Core) give(to Member, blocks []span) Delta {
	d := Delta{Genesis: c.ring.genesis}
	if len(blocks) == 0 {
		return d
	}
	for _, b := range blocks {
		d.Entries = append(d.Entries, c.ring.give(c.self, to, b)...)
	}
	c.out.count.Given += sizeOf(blocks)
	c.saveDelta(d)
	c.ringChanged()
	for part := range slices.Chunk(d.Entries, chunkEntries) {
		c.broadcast(Delta{Genesis: d.Genesis, Entries: part})
	}
	return d
}

// donate grants blocks in answer to a request.
func (c *Core) donate(q inquiry, blocks []span) {
	d := c.give(Member{q.from, max(c.ring.nextIncarnation(q.from), min(q.Ask.GetIncarnation(), maxIncarnation))}, blocks)
	c.work.given[q.from] = grant{q.Ask.GetId(), d}
	c.event(LevelDebug, "gave addresses away", "peer", c.label(q.from), "first", toAddr(blocks[0].first).String(), "count", sizeOf(blocks))
	c.send(q.from, &WireMessage{Delta: c.wireDelta(d), Answer: &WireAnswer{Id: q.Ask.GetId()}})
}
