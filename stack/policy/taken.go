package policy

import (
	"net/netip"

	"weave.example/weave/peer"
)

// place is an address in a segment.
type place struct {
	segment uint16
	addr    netip.Addr
}

func (e *Endpoint) place(i int) place {
	if i < len(e.Links) {
		return place{e.Links[i].Segment, e.Addrs[i]}
	}
	return place{addr: e.Addrs[i]}
}

// without returns an endpoint of a peer without the addresses that were taken from it.
func (c *Core) without(origin peer.Name, e Endpoint) Endpoint {
	taken := c.taken[origin]
	if len(taken) == 0 {
		return e
	}
	left := e
	left.Addrs, left.Links = nil, nil
	for i, a := range e.Addrs {
		if taken[e.place(i)] {
			continue
		}
		if left.Addrs = append(left.Addrs, a); i < len(e.Links) {
			left.Links = append(left.Links, e.Links[i])
		}
	}
	return left
}

// current reports whether the endpoints of a peer are up to date.
func (c *Core) current(n peer.Name) bool { return n == c.cfg.Name || c.log.Listed(n) }

// reassign takes from the endpoints of unreachable peers each address that a current endpoint has, and returns the changes. The new holder
// would otherwise have the rights of the old one. A peer gets its addresses back only by listing its endpoints again.
func (c *Core) reassign() (changes []Change) {
	affected := map[peer.Name]bool{}
	holders := map[place][]peer.Name{}
	known := map[peer.Name]bool{}
	for n := range c.log.Origins() {
		if known[n] = true; c.current(n) {
			continue
		}
		for _, e := range c.log.Entries(n) {
			for i := range e.Addrs {
				if p := e.place(i); !c.taken[n][p] {
					holders[p] = append(holders[p], n)
				}
			}
		}
	}
	for n := range c.taken {
		if !known[n] || c.current(n) {
			delete(c.taken, n)
			affected[n] = true
		}
	}
	take := func(e Endpoint) {
		for i := range e.Addrs {
			for _, n := range holders[e.place(i)] {
				if c.taken[n] == nil {
					c.taken[n] = map[place]bool{}
				}
				c.taken[n][e.place(i)], affected[n] = true, true
			}
		}
	}
	for _, e := range c.clients {
		take(e)
	}
	for n := range c.log.Origins() {
		if len(holders) > 0 && c.current(n) {
			for _, e := range c.log.Entries(n) {
				take(e)
			}
		}
	}
	for n := range affected {
		for _, e := range c.log.Entries(n) {
			changes = append(changes, Change{n, c.without(n, e)})
		}
	}
	return changes
}
