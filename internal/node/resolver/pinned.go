package resolver

import (
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/node/ports"
)

// Pinned implements names.Client. An engine knows no projects, so it would answer with every local container that has a service's name.
func (c asker) Pinned() map[string][]netip.Addr {
	visible := c.through(c.ports())
	project := c.project()
	foreign := map[string][]netip.Addr{} // by the name of their service
	for _, id := range c.Records.IDs() {
		other := c.Records.Container(id)
		if _, name, composed := strings.Cut(other.ReplicaOf(), "/"); composed && other.Project() != project {
			foreign[name] = append(foreign[name], ports.Addrs(ports.AddressesOf(c.Ports.Of(id)))...)
		}
	}
	pinned := map[string][]netip.Addr{}
	for name, addrs := range foreign {
		if !slices.ContainsFunc(addrs, visible) {
			continue
		}
		meant, given := c.Means(name, "")
		if given == nil || !slices.ContainsFunc(addrs, func(a netip.Addr) bool { return visible(a) && !given(a) }) {
			continue
		}
		pinned[name] = nil
		for _, r := range c.Names.Lookup(c.Cfg.Domain.Complete(meant)) {
			if given(r.Addr) && c.Ports.Has(r.OwnerID) {
				pinned[name] = append(pinned[name], r.Addr)
			}
		}
	}
	return pinned
}
