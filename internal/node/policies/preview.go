package policies

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/stack/filter"
)

// previewTime limits the search for services that lose access, whose cost grows with the square of the containers.
const previewTime = 2 * time.Second

// previewPolicy implements api.PreviewPolicy. It works outside the loop, which goes on enforcing.
func (l *Enforcer) previewPolicy(ctx context.Context, q api.PolicySource) (change api.PolicyChange, err error) {
	text, doc, doubts, err := parseNew(q.Text)
	if err != nil {
		return change, err
	}
	change.Doubts = append(doubts, l.groupWarnings(doc)...)
	enforced := &filter.Document{Default: filter.Allow}
	var enforcedText string
	if _, err := l.ask(ctx, inspection(func() {
		doc = doc.WithSites(l.sites)
		if l.parsed != nil && !l.parsed.Audit {
			enforced = l.parsed.WithSites(l.sites)
			enforcedText = l.readable
		}
	})); err != nil {
		return change, err
	}
	change.First = enforcedText == ""
	if !change.First {
		source, _ := filter.Source(text)
		change.Removed, change.Added, change.Reordered = filter.Diff(enforcedText, source)
	}

	ctx, cancel := context.WithTimeout(ctx, previewTime)
	defer cancel()
	peers, services := interfacesOf(l.Table.Directory().Entries)
	before := l.membersOf(enforced)
	after := l.membersOf(doc)
	losers := func(has func(*filter.Members, api.Interface) bool) (lost []string) { // without those that it has no time for
		for _, service := range slices.Sorted(maps.Keys(services)) {
			under := func(m *filter.Members) bool {
				return slices.ContainsFunc(services[service], func(i api.Interface) bool { return ctx.Err() != nil || has(m, i) })
			}
			if !under(after) && under(before) && ctx.Err() == nil {
				lost = append(lost, service)
			}
		}
		return lost
	}
	connects := func(inbound bool) func(*filter.Members, api.Interface) bool {
		return func(m *filter.Members, i api.Interface) bool {
			return slices.ContainsFunc(i.Addresses, func(p netip.Prefix) bool { return m.Connects(p.Addr(), peers[i.Segment], inbound) })
		}
	}
	change.NoIncoming = losers(connects(true))
	change.NoOutgoing = losers(connects(false))
	change.NoOutside = losers(func(m *filter.Members, i api.Interface) bool { return m.ConnectsOut(i.Addresses) })
	change.Incomplete = ctx.Err() != nil
	return change, nil
}

// interfacesOf returns the addresses in each segment, and the interfaces of each service.
func interfacesOf(entries []directory.Entry) (peers map[uint16][]netip.Addr, services map[string][]api.Interface) {
	peers = map[uint16][]netip.Addr{}
	services = map[string][]api.Interface{}
	for _, e := range entries {
		for _, i := range e.Interfaces {
			for _, p := range i.Addresses {
				peers[i.Segment] = append(peers[i.Segment], p.Addr())
			}
		}
		if e.Kind == api.EndContainer {
			name := cmp.Or(e.Service, e.Name)
			services[name] = append(services[name], e.Interfaces...)
		}
	}
	return peers, services
}
