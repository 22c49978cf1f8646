package networks

import (
	"cmp"
	"encoding/hex"
	"maps"
	"slices"
	"strings"

	"weave.example/weave/peer"
	"weave.example/weave/peer/gossip"
)

// occupantsKey is the key of a host's occupants in its log. The entry has the same form as that of localsKey.
var occupantsKey = key{strings.Repeat("f", 64), true}

// An Occupant is a network that has interfaces in a segment of a host.
type Occupant struct {
	Segment uint16
	Network string // its ID; "" for interfaces that were given only the number
}

// Occupy sets this host's occupants. It ignores those of segment 0. It must precede the first Message, even with an empty list: peers
// require the entry.
type Occupy struct{ List []Occupant }

func (Occupy) input() {}

// A Stray is an occupant of a segment that the catalogue does not give to its network.
type Stray struct {
	Host    peer.Name
	Segment uint16
	Name    string // of the network; "" if its record has not arrived
}

// occupantsItem returns the log's value for a list of occupants.
func occupantsItem(list []Occupant) *item {
	var valid []Occupant
	for _, o := range list {
		if !idText.MatchString(o.Network) {
			o.Network = ""
		}
		if o.Segment != 0 && o.Segment <= LastSegment {
			valid = append(valid, o)
		}
	}
	slices.SortFunc(valid, func(a, b Occupant) int {
		return cmp.Or(cmp.Compare(a.Segment, b.Segment), cmp.Compare(a.Network, b.Network))
	})
	return &item{containers: 1, occupants: slices.Compact(valid)}
}

// setOccupants applies a change of a host's entry with occupantsKey.
func (c *Core) setOccupants(ch gossip.Change[key, *item]) {
	if ch.Removed {
		delete(c.occupants, ch.Origin)
		delete(c.recalled, ch.Origin)
		delete(c.receipts.confirmed, ch.Origin)
		return
	}
	c.occupants[ch.Origin] = ch.Value.occupants
	if ch.Origin == c.cfg.Name {
		c.receipts.replace(ch.Value.occupants, ch.Version)
	}
	c.receipts.askSoon(c.now)
}

// meet prepares for a host that has become reachable, or has restarted. It may have forgotten this host, so its receipt ends. An unknown
// host has an empty list of occupants until its listing arrives.
func (c *Core) meet(host peer.Name) {
	delete(c.receipts.confirmed, host)
	if _, carried := c.carried[host]; !carried {
		c.log.Recall(c.now, host, map[key]*item{occupantsKey: occupantsItem(nil)})
	}
}

// pathsChanged notes that other hosts are reachable or on the kernel path, on which Agreed and the receipts depend.
func (c *Core) pathsChanged() {
	c.changed = c.changed || len(c.recalled) > 0 || len(c.occupants[c.cfg.Name]) > 0
	c.receipts.askSoon(c.now)
}

// compareOccupants fills in the view's Occupants, Confirmed, Strays and Agreed.
func (c *Core) compareOccupants(v *View) {
	v.Occupants = maps.Clone(c.occupants)
	delete(v.Occupants, c.cfg.Name)
	v.Confirmed = maps.Clone(c.receipts.confirmed)
	v.Strays = c.strays(v.Networks)
	type place struct {
		host    peer.Name
		segment uint16
	}
	disputed := map[place]bool{}
	for _, s := range v.Strays {
		disputed[place{s.Host, s.Segment}] = true
	}
	v.Agreed = make(map[peer.Name][]uint16, len(v.Occupants))
	agree := func(host peer.Name, list []Occupant) {
		var agreed []uint16
		for _, o := range list {
			if !disputed[place{host, o.Segment}] && !disputed[place{c.cfg.Name, o.Segment}] {
				agreed = append(agreed, o.Segment)
			}
		}
		slices.Sort(agreed)
		v.Agreed[host] = slices.Compact(agreed)
	}
	for host, list := range v.Occupants {
		if !c.recalled[host] {
			agree(host, list)
		}
	}
	for host := range c.carried {
		if list, known := v.Occupants[host]; known {
			agree(host, slices.Concat(list, v.Confirmed[host]))
		}
	}
}

// strays returns the strays of all hosts.
func (c *Core) strays(live List) (all []Stray) {
	numbers := map[string]uint16{}
	for _, n := range live {
		numbers[n.ID] = n.Segment
		for _, id := range n.Aliases {
			numbers[id] = n.Segment
		}
	}
	for host, list := range c.occupants {
		for _, o := range list {
			number, lives := numbers[o.Network]
			r := c.records[o.Network]
			switch {
			case o.Network == "", number == o.Segment:
			case r == nil:
				all = append(all, Stray{Host: host, Segment: o.Segment})
			case lives || live.first(func(n *Network) bool { return n.Segment == o.Segment && n.Name != r.Name }) != nil:
				all = append(all, Stray{host, o.Segment, r.Name})
			default: // only hosts and clients outlast a network, and they join the next one with its name
			}
		}
	}
	return all
}

// Disputed returns the segments in which any host has a stray, in ascending order.
func (v *View) Disputed() (segments []uint16) {
	for _, s := range v.Strays {
		segments = append(segments, s.Segment)
	}
	slices.Sort(segments)
	return slices.Compact(segments)
}

func writeOccupants(list []Occupant) (out []*WireOccupant) {
	for _, o := range list {
		id, _ := hex.DecodeString(o.Network) // occupantsItem has checked it
		out = append(out, &WireOccupant{Segment: uint32(o.Segment), Network: id})
	}
	return out
}

func readOccupants(list []*WireOccupant) (out []Occupant, valid bool) {
	for _, w := range list {
		o := Occupant{uint16(w.Segment), hex.EncodeToString(w.Network)}
		if w.Segment == 0 || w.Segment > LastSegment || o.Network != "" && !idText.MatchString(o.Network) {
			return nil, false
		}
		out = append(out, o)
	}
	return occupantsItem(out).occupants, true
}
