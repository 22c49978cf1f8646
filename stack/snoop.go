package stack

import (
	"fmt"
	"maps"
)

// Timeouts of IGMP and MLD with default settings (RFC 3376 section 8, RFC 3810 section 9), in seconds.
const (
	querierPresent = 255 // two query intervals of 125 s and half a response interval
	memberPresent  = 260 // two query intervals of 125 s and a whole response interval
	routerPresent  = 255 // for a port on which a query or PIM arrived
)

// maxSegments limits the tracked pairs of VLAN and family. Multicast in others is flooded.
const maxSegments = 256

// snooper is the writers' multicast state, guarded by Switch.mu. Readers use the copy in plan.segments.
type snooper struct {
	domains   map[segmentKey]*domain
	groups    int // in all domains
	maxGroups int
}

// domain is the multicast state of one VLAN and family. A port is "sure" once all members behind it are known:
//
//	         general query            Age, response time over
//	unsure ─────────────────► asked ──────────────────────────► sure
//	   ▲                                                         │
//	   └──── querier silent for 255 s, or the port is new ───────┘
//
// Ports that are not sure receive every group, like router ports. Groups without members are flooded.
type domain struct {
	until   Stamp                        // the querier is present before this time
	sure    map[Port]portState           // omits unsure ports
	routers map[Port]Stamp               // expiry by router port
	groups  map[groupAddr]map[Port]Stamp // expiry by group and member port
}

// portState is the state of a port that was asked. The first Age at or after sureAt makes it sure.
type portState struct {
	sureAt Stamp
	sure   bool
}

func newSnooper(maxGroups int) snooper {
	return snooper{domains: map[segmentKey]*domain{}, maxGroups: maxGroups}
}

// domain returns the domain for a key, creating it if needed. It returns nil if the limit is reached.
func (n *snooper) domain(key segmentKey) *domain {
	d := n.domains[key]
	if d == nil && len(n.domains) < maxSegments {
		d = &domain{sure: map[Port]portState{}, routers: map[Port]Stamp{}, groups: map[groupAddr]map[Port]Stamp{}}
		n.domains[key] = d
	}
	return d
}

// forget removes all state of a port.
func (n *snooper) forget(p Port) {
	for _, d := range n.domains {
		delete(d.sure, p)
		delete(d.routers, p)
		for g, members := range d.groups {
			delete(members, p)
			n.prune(d, g)
		}
	}
}

// prune drops a group without members.
func (n *snooper) prune(d *domain, g groupAddr) {
	if len(d.groups[g]) == 0 {
		delete(d.groups, g)
		n.groups--
	}
}

// join records a member. changed reports that the plan must be republished, refused that the group limit is reached.
func (n *snooper) join(d *domain, g groupAddr, in Port, now Stamp) (changed, refused bool) {
	members := d.groups[g]
	if members == nil {
		if n.groups >= n.maxGroups {
			return false, true
		}
		members = map[Port]Stamp{}
		d.groups[g] = members
		n.groups++
	}
	_, known := members[in]
	members[in] = max(members[in], now+memberPresent)
	return !known, false
}

// query records a general query, which members on every port will answer. It reports whether the plan must be republished.
func (d *domain) query(p *plan, in Port, now, resp Stamp) bool {
	if now >= d.until {
		clear(d.sure)
	}
	for port := range p.flood.whole.All() {
		if _, asked := d.sure[port]; !asked {
			// Add a second, because stamps are truncated to seconds.
			d.sure[port] = portState{sureAt: now + max(resp, 1) + 1}
		}
	}
	before := d.until
	d.until = max(d.until, now+querierPresent)
	newRouter := d.router(in, now)
	return newRouter || d.until != before
}

// router records a router port and reports whether the plan must be republished.
func (d *domain) router(in Port, now Stamp) bool {
	_, known := d.routers[in]
	d.routers[in] = max(d.routers[in], now+routerPresent)
	return !known
}

// all reports whether a port receives every group.
func (d *domain) all(p Port) bool {
	_, router := d.routers[p]
	return router || !d.sure[p].sure
}

// segment builds the readers' copy of the domain.
func (d *domain) segment(p *plan) *segment {
	seg := &segment{until: d.until, groups: make(map[groupAddr]*outlet, len(d.groups))}
	for g := range d.groups {
		seg.groups[g] = d.outlet(p, g)
	}
	if len(d.routers) > 0 {
		seg.reports = p.pick(func(port Port, kind PortKind) bool {
			_, router := d.routers[port]
			return router || kind == Remote
		})
	}
	return seg
}

// outlet builds the egress of one group: its members, and the ports that receive every group.
func (d *domain) outlet(p *plan, g groupAddr) *outlet {
	members := d.groups[g]
	return p.pick(func(port Port, _ PortKind) bool {
		_, member := members[port]
		return member || d.all(port)
	})
}

// age removes expired entries and promotes asked ports to sure. It reports whether the plan must be republished.
func (n *snooper) age(d *domain, now Stamp) bool {
	changed := false
	if now >= d.until && len(d.sure) > 0 {
		clear(d.sure)
		changed = true
	}
	for port, st := range d.sure {
		if !st.sure && now >= st.sureAt {
			d.sure[port] = portState{sureAt: st.sureAt, sure: true}
			changed = true
		}
	}
	over := func(_ Port, end Stamp) bool { return now >= end }
	routers := len(d.routers)
	maps.DeleteFunc(d.routers, over)
	changed = changed || len(d.routers) != routers
	for g, members := range d.groups {
		before := len(members)
		maps.DeleteFunc(members, over)
		changed = changed || len(members) != before
		n.prune(d, g)
	}
	return changed
}

// idle reports whether the domain is empty.
func (d *domain) idle() bool { return len(d.sure)+len(d.routers)+len(d.groups) == 0 }

// check verifies the snooper's invariants.
func (n *snooper) check() error {
	groups := 0
	for key, d := range n.domains {
		groups += len(d.groups)
		for g, members := range d.groups {
			if len(members) == 0 || g.isLinkScope() {
				return fmt.Errorf("snoop: %v keeps group %v with %d members", key, g, len(members))
			}
		}
	}
	if groups != n.groups || groups > n.maxGroups {
		return fmt.Errorf("snoop: %d groups, counted as %d, room for %d", groups, n.groups, n.maxGroups)
	}
	if len(n.domains) > maxSegments {
		return fmt.Errorf("snoop: %d segments, room for %d", len(n.domains), maxSegments)
	}
	return nil
}
