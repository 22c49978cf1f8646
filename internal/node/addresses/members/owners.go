package members

import (
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// Endpoints are remembered after they have lost an address, because their last packets are named later.
const (
	maxDeparted  = 256
	keepDeparted = 30 * time.Second
)

// Place is an address in a segment.
type Place struct {
	Segment uint16
	Addr    netip.Addr
}

// departure is an endpoint as it was before it lost an address.
type departure struct {
	key Key
	was policy.Endpoint
	at  time.Time
}

// Owners returns the owners of some places. An address in a site belongs to the site's client. If an address has changed hands after since,
// it belongs to the first owner that had a name.
func (t *Table) Owners(places map[Place]bool, since time.Time) map[Place]*filter.Endpoint {
	t.mu.Lock()
	defer t.mu.Unlock()
	owners := map[Place]*filter.Endpoint{}
	t.departed = slices.DeleteFunc(t.departed, func(gone departure) bool { return time.Since(gone.at) > keepDeparted })
	if len(places) == 0 {
		return owners
	}
	segments := map[netip.Addr][]uint16{}
	for p := range places {
		segments[p.Addr] = append(segments[p.Addr], p.Segment)
		for name, site := range t.sites {
			if k := (Key{ID: name}); slices.ContainsFunc(site, func(s netip.Prefix) bool { return s.Contains(p.Addr) }) {
				owners[p] = new(t.forFilter(k, t.known[k]))
			}
		}
	}
	claim := func(k Key, e policy.Endpoint) { // a later claim wins
		for i, a := range slices.Concat(e.Addrs, e.LinkLocal) {
			for _, segment := range segments[a] {
				if i >= len(e.Links) || e.Links[i].Segment == segment {
					owners[Place{segment, a}] = new(t.forFilter(k, e))
				}
			}
		}
	}
	for _, gone := range t.departed {
		claim(gone.key, gone.was)
	}
	for k, e := range t.known {
		claim(k, e)
	}
	for _, gone := range slices.Backward(t.departed) {
		if gone.at.After(since) && len(gone.was.Names) > 0 {
			claim(gone.key, gone.was)
		}
	}
	return owners
}

// noteDeparture remembers a known endpoint if it has an address that its new state lacks, and reports whether it has.
func (t *Table) noteDeparture(k Key, now policy.Endpoint) bool {
	was := t.known[k]
	if !slices.ContainsFunc(was.Addrs, func(a netip.Addr) bool { return !slices.Contains(now.Addrs, a) }) {
		return false
	}
	if was.Labels[filter.UnknownLabel] != "" && len(was.Names) > 0 {
		for other, e := range t.known {
			if other != k && other.Origin == k.Origin && slices.Contains(e.Addrs, was.Addrs[0]) && slices.Contains(e.Names, was.Names[0]) {
				return false // it was only the first sight of that container
			}
		}
	}
	t.departed = append(t.departed[max(len(t.departed)+1-maxDeparted, 0):], departure{k, was, time.Now()})
	return true
}

// Known returns all endpoints, and then the recent states of those that have lost an address, the latest first.
func (t *Table) Known() (all []filter.Endpoint) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k, e := range t.known {
		all = append(all, t.forFilter(k, e))
	}
	for _, gone := range slices.Backward(t.departed) {
		if time.Since(gone.at) <= keepDeparted {
			all = append(all, t.forFilter(gone.key, gone.was))
		}
	}
	return all
}
