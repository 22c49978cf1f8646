package ipam

import (
	"slices"

	"weave.example/weave/peer"
)

// Yield makes a peer that reaches no other take the ring of a network, whichever ring outranks the other. It then claims its addresses
// from their new owners. If the network has no ring, the peer brings its own, without the owners that are not among Hosts.
type Yield struct {
	ID    ReqID
	Ring  Delta // see Visit.Ring
	Hosts []peer.Name
}

func (Yield) input() {}

// latest is the highest time at which a container can have got its address, in milliseconds.
const latest = 1 << 50

func (c *Core) yield(in Yield) {
	defer c.reply(Reply{ID: in.ID})
	next := c.ringAfter(in)
	if next == nil {
		return
	}
	for id, info := range c.holders { // the network may allocate one of their addresses before it hears of them
		info.since = latest
		c.holders[id] = info
		for _, h := range c.held.of(id) {
			c.saveHolding(h)
		}
	}
	for gone := range c.elections {
		c.dropElection(gone)
	}
	for n, a := range c.ledger.accounts {
		if n != c.cfg.Name && !slices.Contains(in.Hosts, n) {
			c.setLoans(n, a, nil)
		}
	}
	c.reservations = nil
	c.switchTo(next)
}

// ringAfter returns the ring that replaces this peer's, or nil if it stays.
func (c *Core) ringAfter(in Yield) *Ring {
	stranger := func(n peer.Name) bool { return n != c.cfg.Name && !slices.Contains(in.Hosts, n) }
	switch id := in.Ring.Genesis.ID(); {
	case c.ring == nil:
		return nil
	case id == 0 && c.cfg.Init.Mode != InitSeeds && slices.ContainsFunc(c.owners, stranger):
		return NewRing(Genesis{Range: c.cfg.Range, Seeds: []peer.Name{c.cfg.Name}})
	case id == 0, in.Ring.Genesis.Range != c.cfg.Range, id == c.ring.genesis.ID() && !c.removesOwnerOf(in.Ring):
		return nil
	}
	next := emptyRing(in.Ring.Genesis)
	if _, err := next.Merge(in.Ring); err != nil {
		return nil
	}
	return next
}

// removesOwnerOf reports whether this peer's ring has removed a member that owns space in another copy.
func (c *Core) removesOwnerOf(other Delta) bool {
	return slices.ContainsFunc(other.Entries, func(e Entry) bool {
		_, known := other.Tombs[e.Owner]
		return !known && c.ring.Removed(e.Owner)
	})
}
