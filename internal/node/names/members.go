package names

import (
	"context"
	"net/netip"
	"slices"

	"weave.example/weave/dns"
)

// Shared returns the addresses of an owner at which the other containers of its namespace get names. They are those at which the owner has
// names. The container that has attached a pod by its label may have ended, though.
func (g *Registrar) Shared(owner string) (list []netip.Prefix) {
	r, _ := g.Records.Get(owner)
	own := g.Names.Registered(owner)
	for _, p := range g.Ports.Of(owner) {
		for _, a := range p.Addresses {
			named := slices.ContainsFunc(own, func(r dns.Record) bool { return r.Addr == a.Addr() })
			if named || len(own) == 0 && p.Endpoint.ID == "" && !r.WithoutDNS {
				list = append(list, a)
			}
		}
	}
	slices.SortFunc(list, netip.Prefix.Compare)
	return list
}

// Confine unregisters a container's records that have none of these names, or none of these addresses. Those from dns-add stay.
func (g *Registrar) Confine(ctx context.Context, id string, names []string, list []netip.Prefix) {
	for _, r := range g.Names.Records(id) {
		valid := g.Cfg.Names.Among(names, r.Name) && slices.ContainsFunc(list, func(p netip.Prefix) bool { return p.Addr() == r.Addr })
		if !valid && r.Role != dns.Added {
			_ = g.Names.Unregister(ctx, id, r.Name, r.Addr) // fails only when ctx ends
		}
	}
}
