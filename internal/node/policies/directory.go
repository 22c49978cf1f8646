package policies

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/node/queue"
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

// Directory names addresses. It is immutable.
type Directory struct {
	Policy *filter.Document           // nil if none is in force on this host
	Owners map[Place]*filter.Endpoint // an address in a site belongs to the site's client
}

// departure is an endpoint as it was before it lost an address.
type departure struct {
	key endKey
	was policy.Endpoint
	at  time.Time
}

// Directory returns the owners of some places, with the policy. If an address has changed hands after since, it belongs to the first owner
// that had a name.
func (l *Loop) Directory(ctx context.Context, places map[Place]bool, since time.Time) (Directory, error) {
	var d Directory
	if _, err := l.ask(ctx, inspection(func() { d = l.directory(places, since) })); err != nil {
		return Directory{}, err
	}
	return d, nil
}

// AnyEndpoint reports whether match is true for any endpoint in the network.
func (l *Loop) AnyEndpoint(ctx context.Context, match func(*filter.Endpoint) bool) (bool, error) {
	found := false
	_, err := l.ask(ctx, inspection(func() {
		for k, e := range l.known {
			found = found || match(new(l.endpoint(k, e)))
		}
	}))
	return err == nil && found, err
}

func (l *Loop) directory(places map[Place]bool, since time.Time) Directory {
	d := Directory{Owners: map[Place]*filter.Endpoint{}}
	if l.trouble() == "" {
		d.Policy = l.doc
	}
	l.departed = slices.DeleteFunc(l.departed, func(gone departure) bool { return time.Since(gone.at) > keepDeparted })
	if len(places) == 0 {
		return d
	}
	segments := map[netip.Addr][]uint16{}
	for p := range places {
		segments[p.Addr] = append(segments[p.Addr], p.Segment)
		for name, site := range l.sites {
			if k := (endKey{id: name}); slices.ContainsFunc(site, func(s netip.Prefix) bool { return s.Contains(p.Addr) }) {
				d.Owners[p] = new(l.endpoint(k, l.known[k]))
			}
		}
	}
	claim := func(k endKey, e policy.Endpoint) { // a later claim wins
		for i, a := range slices.Concat(e.Addrs, e.LinkLocal) {
			for _, segment := range segments[a] {
				if i >= len(e.Links) || e.Links[i].Segment == segment {
					d.Owners[Place{segment, a}] = new(l.endpoint(k, e))
				}
			}
		}
	}
	for _, gone := range l.departed {
		claim(gone.key, gone.was)
	}
	for k, e := range l.known {
		claim(k, e)
	}
	for _, gone := range slices.Backward(l.departed) {
		if gone.at.After(since) && len(gone.was.Names) > 0 {
			claim(gone.key, gone.was)
		}
	}
	return d
}

// noteDeparture remembers a known endpoint if it has an address that its new state lacks.
func (l *Loop) noteDeparture(k endKey, now policy.Endpoint) {
	was := l.known[k]
	if !slices.ContainsFunc(was.Addrs, func(a netip.Addr) bool { return !slices.Contains(now.Addrs, a) }) {
		return
	}
	if was.Labels[filter.UnknownLabel] != "" && len(was.Names) > 0 {
		for other, e := range l.known {
			if other != k && other.origin == k.origin && slices.Contains(e.Addrs, was.Addrs[0]) && slices.Contains(e.Names, was.Names[0]) {
				return // it was only the first sight of that container
			}
		}
	}
	l.departed = append(l.departed[max(len(l.departed)+1-maxDeparted, 0):], departure{k, was, time.Now()})
	queue.Wake(l.outdated)
}

// Outdated returns a channel that signals a new policy or an address that was given up. Earlier packets should then be named soon.
func (l *Loop) Outdated() <-chan struct{} { return l.outdated }
