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
	entries := l.Table.Directory().Entries
	before := l.membersOf(enforced)
	after := l.membersOf(doc)
	change.NoIncoming = losers(ctx, entries, before, after, true)
	change.NoOutgoing = losers(ctx, entries, before, after, false)
	change.Incomplete = ctx.Err() != nil
	return change, nil
}

// losers returns the sorted services that have connections in one direction before a change, and none after it. It omits those that it has
// not examined when ctx ends.
func losers(ctx context.Context, entries []directory.Entry, before, after *filter.Members, inbound bool) (lost []string) {
	peers := map[uint16][]netip.Addr{} // by segment
	services := map[string][]api.Interface{}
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
	connects := func(m *filter.Members, service string) bool {
		return slices.ContainsFunc(services[service], func(i api.Interface) bool {
			return slices.ContainsFunc(i.Addresses, func(p netip.Prefix) bool { return ctx.Err() != nil || m.Connects(p.Addr(), peers[i.Segment], inbound) })
		})
	}
	for _, service := range slices.Sorted(maps.Keys(services)) {
		if !connects(after, service) && connects(before, service) && ctx.Err() == nil {
			lost = append(lost, service)
		}
	}
	return lost
}
