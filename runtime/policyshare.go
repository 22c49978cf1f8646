package runtime

import (
	"net/netip"
	"reflect"
	"slices"
)

// A Presence says where an endpoint's addresses can appear. The zero value is that of an endpoint that has gone.
type Presence struct {
	Addrs    []netip.Addr // in all its networks, because it answers for each of them on any interface
	Segments []uint16     // empty if unknown
	Routes   bool         // it may send from other addresses too
}

// A Census knows which addresses can appear in each segment. The zero value has no endpoints.
type Census struct {
	endpoints map[string]Presence
	counts    map[sighting]int // of endpoints; never 0
}

// A sighting is an address in a segment. The zero address stands for any. The zero sighting stands for any address in any segment.
type sighting struct {
	segment uint16
	addr    netip.Addr
}

// sightings leaves out the default network, whose table always has the whole policy.
func (p Presence) sightings() map[sighting]bool {
	all := map[sighting]bool{}
	for _, a := range p.Addrs {
		if len(p.Segments) == 0 {
			all[sighting{}] = true
		}
		if p.Routes {
			a = netip.Addr{}
		}
		for _, number := range p.Segments {
			if number != 0 {
				all[sighting{number, a}] = true
			}
		}
	}
	return all
}

// Put records an endpoint, and returns the segments whose addresses have changed by that. 0 stands for all.
func (c *Census) Put(id string, p Presence) (changed []uint16) {
	if c.endpoints == nil {
		c.endpoints = map[string]Presence{}
		c.counts = map[sighting]int{}
	}
	was := c.endpoints[id].sightings()
	now := p.sightings()
	for s := range now {
		c.counts[s]++
		if c.counts[s] == 1 {
			changed = append(changed, s.segment)
		}
	}
	for s := range was {
		c.counts[s]--
		if c.counts[s] == 0 {
			delete(c.counts, s)
			changed = append(changed, s.segment)
		}
	}
	c.endpoints[id] = p
	if len(now) == 0 {
		delete(c.endpoints, id)
	}
	return changed
}

// Routed reports whether any address can appear in a segment.
func (c *Census) Routed(segment uint16) bool {
	return c.counts[sighting{}] > 0 || c.counts[sighting{segment: segment}] > 0
}

// Has reports whether an endpoint with an address is in a segment that is not Routed.
func (c *Census) Has(segment uint16, a netip.Addr) bool { return c.counts[sighting{segment, a}] > 0 }

// Share returns the part of the policy that can match where only some members appear. It gives the same verdicts there. It also has the
// rules for which keep returns true. p is not modified.
func (p *Policy) Share(appears func(netip.Addr) bool, keep func(rule int) bool) *Policy {
	members := make([][]netip.Addr, len(p.Sides))
	for side, all := range p.Members {
		for _, a := range all {
			if appears(a) {
				members[side] = append(members[side], a)
			}
		}
	}
	matches := func(side int) bool { return p.Sides[side].Any || len(p.Sides[side].Nets) > 0 || len(members[side]) > 0 }
	share := &Policy{Allow: p.Allow, Audit: p.Audit}
	indexes := map[int]int{}
	index := func(side int) int {
		if _, ok := indexes[side]; !ok {
			indexes[side] = len(share.Sides)
			share.Sides = append(share.Sides, p.Sides[side])
			share.Members = append(share.Members, members[side])
		}
		return indexes[side]
	}
	if hosts := slices.IndexFunc(p.Sides, func(s Side) bool { return s.Hosts }); hosts >= 0 {
		index(hosts)
	}
	for i, r := range p.Rules {
		if matches(r.From) && matches(r.To) || keep(i) {
			r.From = index(r.From)
			r.To = index(r.To)
			share.Rules = append(share.Rules, r)
		}
		if i < p.Claimed {
			share.Claimed = len(share.Rules)
		}
	}
	return share
}

// ChangesTo returns the changes of members that turn p into next. It reports false if the two differ in more than their members.
func (p *Policy) ChangesTo(next *Policy) (list []PolicyChange, ok bool) {
	rest := *p
	rest.Members = next.Members
	if !reflect.DeepEqual(&rest, next) {
		return nil, false
	}
	for side := range p.Members {
		gone := map[netip.Addr]bool{}
		for _, a := range p.Members[side] {
			gone[a] = true
		}
		for _, a := range next.Members[side] {
			if !gone[a] {
				list = append(list, PolicyChange{side, a, true})
			}
			delete(gone, a)
		}
		for a := range gone {
			list = append(list, PolicyChange{side, a, false})
		}
	}
	return list, true
}
