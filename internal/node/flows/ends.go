package flows

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
)

// ServiceOf returns api.FlowEnd.Service for a container.
func ServiceOf(id string, names []string, labels map[string]string) string {
	return describe(netip.Addr{}, &filter.Endpoint{ID: "/" + id, Names: names, Labels: labels}, "").Service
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
	e := api.FlowEnd{Address: a, Peer: owner.Peer, Host: cmp.Or(owner.Nickname, owner.Peer)}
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

// means reports whether a user's text stands for an end: by an address or subnet, or by a name, an ID, a service or a host, each
// optionally with @HOST.
func means(text string, e api.FlowEnd, owner *filter.Endpoint) bool {
	if subnet, ok := parseSubnet(text); ok {
		return subnet.Contains(e.Address)
	}
	if owner == nil {
		return false
	}
	project, service, _ := strings.Cut(e.Service, "/")
	c := api.Candidate{ID: e.ID, Names: []string{e.Name, e.Service, project, service, e.Host, e.Peer}, Registered: owner.Names}
	return slices.ContainsFunc([]string{"", "@" + e.Host, "@" + e.Peer}, func(host string) bool {
		_, by := api.Choose(strings.TrimSuffix(text, host), api.MinIDPrefix, []api.Candidate{c}, func(c api.Candidate) api.Candidate { return c })
		return by != api.NoMatch
	})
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
		if !means(text, r.From, r.from) && !means(text, r.To, r.to) {
			return r, false
		}
	}
	if q.Label != "" {
		r.From, r.To = describe(r.From.Address, r.from, q.Label), describe(r.To.Address, r.to, q.Label)
	}
	return r, true
}
