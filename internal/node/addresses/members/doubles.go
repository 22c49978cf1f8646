package members

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/stack/policy"
)

// settling is how long a double counts as recent. A host takes up to five seconds to notice that a namespace has vanished, and must then
// tell the others.
const settling = 8 * time.Second

// A claim is an IP address or a MAC address in a segment.
type claim struct {
	addr    netip.Addr
	mac     [6]byte
	segment uint16
}

// A clash is all the claims that the same endpoints make in one segment.
type clash struct {
	claims  []claim
	holders []Key
}

// contact is a reachable run of a host's daemon.
type contact struct {
	incarnation uint64
	since       time.Time
}

// doubleCheck is the state of the search for doubles. The Table's mutex guards it.
type doubleCheck struct {
	changed   map[Key]time.Time // when each endpoint got its present claims
	reachable map[peer.Name]contact
	found     []clash
	searched  time.Time
	outdated  bool
}

// note records a change of an endpoint.
func (c *doubleCheck) note(k Key, was, now policy.Endpoint) {
	if slices.Equal(was.Addrs, now.Addrs) && slices.Equal(was.Links, now.Links) && slices.Equal(was.LinkLocal, now.LinkLocal) {
		return
	}
	c.outdated = true
	c.changed[k] = time.Now()
	if len(now.Addrs) == 0 {
		delete(c.changed, k)
	}
}

// SetReachable sets the incarnations of the reachable hosts, including this one. The endpoints of others may be stale, and are in no double.
func (t *Table) SetReachable(hosts map[peer.Name]uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make(map[peer.Name]contact, len(hosts))
	for host, incarnation := range hosts {
		c, known := t.check.reachable[host]
		if !known || c.incarnation != incarnation {
			c = contact{incarnation, time.Now()}
		}
		all[host] = c
	}
	t.check.reachable = all
	t.check.outdated = true
}

// Doubles returns the endpoints that have one IP or MAC address in one segment, in the same order on all hosts.
func (t *Table) Doubles() (list []api.Double) {
	view := t.networks()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.check.outdated {
		t.check.found = clashesOf(t.contested())
		t.check.searched = time.Now()
		t.check.outdated = false
	}
	for _, c := range t.check.found {
		list = append(list, t.double(c, view.Networks))
	}
	return list
}

// LastingDoubles is like Doubles, without the recent ones. In a sound network it seldom searches, however often endpoints change.
func (t *Table) LastingDoubles() []api.Double {
	t.mu.Lock()
	allRecent := len(t.check.found) == 0 && time.Since(t.check.searched) < settling
	t.mu.Unlock()
	if allRecent {
		return nil
	}
	return slices.DeleteFunc(t.Doubles(), func(d api.Double) bool { return d.Recent })
}

// claimsOf yields an endpoint's claims, each with the IP address that depends on it. It omits those whose segment is unknown.
func claimsOf(k Key, e *policy.Endpoint) iter.Seq2[claim, netip.Addr] {
	return func(yield func(claim, netip.Addr) bool) {
		for i, a := range e.Addrs {
			var segment uint16
			if i < len(e.Links) {
				segment = e.Links[i].Segment
			} else if k.ID != api.HostOwner || len(e.LinkLocal) > 1 { // a host announces no links while it is only in the default network
				return
			}
			if !a.IsLinkLocalUnicast() && !yield(claim{segment: segment, addr: a}, a) {
				return
			}
			if mac := e.MAC(i); mac != [6]byte{} && !yield(claim{segment: segment, mac: mac}, a) {
				return
			}
		}
	}
}

// contested returns the claims of several endpoints, with those endpoints. An endpoint may be repeated.
func (t *Table) contested() map[claim][]Key {
	keys := slices.AppendSeq(make([]Key, 0, len(t.known)), maps.Keys(t.known))
	first := make(map[claim]int, 3*len(keys))
	all := map[claim][]Key{}
	for i, k := range keys {
		if _, reachable := t.check.reachable[k.Origin]; !reachable && !k.Origin.IsZero() {
			continue
		}
		e := t.known[k]
		for c := range claimsOf(k, &e) {
			if other, taken := first[c]; !taken {
				first[c] = i
			} else if other != i {
				all[c] = append(all[c], keys[other], k)
			}
		}
	}
	return all
}

// clashesOf groups and sorts the result of contested.
func clashesOf(contested map[claim][]Key) (list []clash) {
	index := map[string]int{}
	for _, c := range slices.SortedFunc(maps.Keys(contested), claim.compare) {
		holders := slices.Compact(slices.SortedFunc(slices.Values(contested[c]), Key.compare))
		id := fmt.Sprint(c.segment, holders)
		if at, listed := index[id]; listed {
			list[at].claims = append(list[at].claims, c)
			continue
		}
		index[id] = len(list)
		list = append(list, clash{[]claim{c}, holders})
	}
	return list
}

func (c claim) compare(o claim) int {
	return cmp.Or(cmp.Compare(c.segment, o.segment), bytes.Compare(c.mac[:], o.mac[:]), c.addr.Compare(o.addr))
}

func (k Key) compare(o Key) int { return cmp.Or(k.Origin.Compare(o.Origin), cmp.Compare(k.ID, o.ID)) }

// double describes a clash with the present names.
func (t *Table) double(c clash, all networks.List) api.Double {
	d := api.Double{Segment: c.claims[0].segment}
	for _, one := range c.claims {
		if one.addr.IsValid() {
			d.Addresses = append(d.Addresses, one.addr)
		} else {
			d.MAC = net.HardwareAddr(one.mac[:]).String()
		}
	}
	settled := 0
	for _, k := range c.holders {
		d.Holders = append(d.Holders, t.holder(k, c.claims))
		if min(time.Since(t.check.changed[k]), time.Since(t.check.reachable[k.Origin].since)) >= settling {
			settled++
		}
	}
	d.Recent = settled < 2
	d.Network = all.NameAt(d.Segment, d.Holders[0].Addresses[0])
	return d
}

// holder describes an endpoint that makes some claims.
func (t *Table) holder(k Key, claims []claim) api.DoubleHolder {
	e := t.known[k]
	entry := EntryOf(new(t.forFilter(k, e)))
	h := api.DoubleHolder{Peer: entry.Peer}
	switch entry.Kind {
	case api.EndClient:
		h.Name = "the client " + entry.Name
	case api.EndHost:
		h.Name = "the host " + entry.Name
	default:
		h.Name = entry.Name + " on " + entry.Host()
	}
	for c, a := range claimsOf(k, &e) {
		if slices.Contains(claims, c) && !slices.Contains(h.Addresses, a) {
			h.Addresses = append(h.Addresses, a)
		}
	}
	return h
}
