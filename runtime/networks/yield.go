package networks

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/peer"
)

// Yield makes a host that reaches no other take the catalogue of the hosts that it joins. It forgets its own removals. Its remaining
// networks become younger than all of theirs, so that they lose every conflict and adapt their segments.
type Yield struct {
	Theirs map[string][]byte // the values of Save, by ID
	Drop   []string          // IDs of the networks to forget
}

func (Yield) input() {}

func (c *Core) yield(in Yield) *Reply {
	own := slices.SortedFunc(maps.Values(c.records), older)
	clear(c.records)
	for _, r := range own {
		c.fx.Save = append(c.fx.Save, Save{ID: r.ID})
	}
	var youngest int64
	for _, value := range in.Theirs {
		if r, err := restore(value); err == nil {
			youngest = max(youngest, r.Created.UnixMilli())
			c.merge(r)
		}
	}
	for _, r := range own {
		if in.Theirs[r.ID] != nil || r.Removed || slices.Contains(in.Drop, r.ID) {
			continue
		}
		if r.Created.UnixMilli() <= youngest {
			r = r.change(func(w *WireNetwork) { w.Created = youngest + 1 })
		}
		youngest = r.Created.UnixMilli()
		c.merge(r)
	}
	c.changed = true
	c.sweepAt = c.now // the log must not offer what is forgotten
	return &Reply{}
}

// Listed reports whether a peer has sent all records and uses of its log.
func (c *Core) Listed(n peer.Name) bool { return c.log.Listed(n) }

// Twin returns the network that n is, or would merge with, or nil.
func (l List) Twin(n *Network) *Network {
	return l.first(func(o *Network) bool {
		return o.ID == n.ID || slices.Contains(o.Aliases, n.ID) || o.Fault == "" && o.same(n)
	})
}

// Objection tells users why a joining host cannot bring a network to the hosts of the view, or returns "". whole is their allocator's range.
func (v *View) Objection(n *Network, whole netip.Prefix) string {
	if v.Networks.Twin(n) != nil {
		return ""
	}
	for _, o := range v.Networks {
		switch {
		case o.Name == n.Name:
			return fmt.Sprintf("the other hosts have a different network %s, with %v", o.Name, o.Subnet)
		case overlap(n, &o):
			return fmt.Sprintf("%v overlaps the other hosts' network %s", n.Subnet, o.Name)
		}
	}
	for _, h := range v.Hosts {
		for _, l := range h.Locals {
			overlaps := !n.Shared && !coversPool(l.Subnet) && slices.ContainsFunc(n.Prefixes(), l.Subnet.Overlaps)
			if overlaps || strings.HasSuffix(l.User, "'s network "+n.Name) {
				return fmt.Sprintf("%s uses %v for %s", h.Nickname, l.Subnet, l.User)
			}
		}
	}
	return misfit(n, whole)
}
