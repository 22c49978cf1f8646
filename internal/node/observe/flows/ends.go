package flows

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
)

// ServiceOf returns api.FlowEnd.Service for a container.
func ServiceOf(id, workload string, names []string, labels map[string]string) string {
	return describe(netip.Addr{}, &filter.Endpoint{ID: "/" + id, Names: names, Labels: labels, Workload: workload}, "").Service
}

// KnownEnds returns an end for each address of some endpoints. label is that of api.FlowsRequest.
func KnownEnds(all []filter.Endpoint, label string) []api.KnownEnd {
	ends := []api.KnownEnd{}
	for _, e := range all {
		for _, a := range e.Addrs {
			ends = append(ends, api.KnownEnd{FlowEnd: describe(a, &e, label), Names: e.Names, Labels: e.ServiceLabels(label)})
		}
	}
	return ends
}

// describe returns the end with an address. owner may be nil. label is that of api.FlowsRequest.
func describe(a netip.Addr, owner *filter.Endpoint, label string) api.FlowEnd {
	if owner == nil {
		return api.FlowEnd{Kind: api.EndAddress, Address: a, Service: a.String()}
	}
	e := api.FlowEnd{Address: a, Peer: owner.Peer, Host: cmp.Or(owner.Nickname, owner.Peer), Workload: owner.Workload}
	switch {
	case owner.Host:
		e.Kind, e.Name = api.EndHost, e.Host
	case owner.Client != "":
		if e.Kind, e.Name = api.EndClient, owner.Client; !slices.Contains(owner.Addrs, a) {
			e.Name = a.String() + "@" + owner.Client
		}
	default:
		_, e.ID, _ = strings.Cut(owner.ID, "/")
		if e.Kind, e.Name = api.EndContainer, e.ID; len(owner.Names) > 0 {
			e.Name = owner.Names[0]
		} else if runtime.IsEngineID(e.ID) {
			e.Name = e.ID[:12]
		}
	}
	service, match := owner.Service(label)
	e.Service, e.Match = cmp.Or(service, e.Name), match
	return e
}

// means reports whether a user's word stands for an end of a flow in a network.
func means(word, network string, e api.FlowEnd, owner *filter.Endpoint) bool {
	if subnet, ok := parseSubnet(word); ok {
		return subnet.Contains(e.Address)
	}
	if owner == nil {
		return false
	}
	entry := members.EntryOf(owner)
	entry.Names = append(slices.Clip(entry.Names), e.Name) // a machine in a site has a name of its own
	entry.Interfaces = []api.Interface{{Network: network, Addresses: []netip.Prefix{netip.PrefixFrom(e.Address, e.Address.BitLen())}}}
	return selects(word, entry, []string{network})
}

// selects reports whether a word stands for an entry, or for its service, its project or its host.
func selects(word string, e directory.Entry, networks []string) bool {
	project, service, _ := strings.Cut(e.Service, "/")
	e.Names = append(slices.Clip(e.Names), e.Service, project, service, e.Nickname, e.Peer)
	d := directory.Directory{Entries: []directory.Entry{e}, Networks: networks}
	_, by := d.Find(d.Parse(word))
	return by != directory.NoMatch
}

func parseSubnet(text string) (netip.Prefix, bool) {
	if a, err := netip.ParseAddr(text); err == nil {
		return netip.PrefixFrom(a, a.BitLen()), true
	}
	p, err := netip.ParsePrefix(text)
	return p, err == nil
}

// selected returns a row as a request wants it, and reports whether it wants it.
func selected(q *api.FlowsRequest, r row) (row, bool) {
	if q.Denied && r.Verdict == api.FlowAllowed || q.Network != "" && r.Network != q.Network {
		return r, false
	}
	for _, text := range q.Ends {
		if !means(text, r.Network, r.From, r.from) && !means(text, r.Network, r.To, r.to) {
			return r, false
		}
	}
	if q.Label != "" {
		r.From, r.To = describe(r.From.Address, r.from, q.Label), describe(r.To.Address, r.to, q.Label)
	}
	return r, true
}
