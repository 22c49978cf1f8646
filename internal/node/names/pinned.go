package names

import (
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

// Pins returns the pins of the engines' containers. An engine knows no projects, so it would answer with every local container that has
// a service's name.
func (rs *Resolver) Pins() map[runtime.Identity]Pins {
	askers := map[runtime.Identity]asker{}
	services := map[string][]netip.Addr{} // the addresses of each service of Compose
	for _, id := range rs.Records.IDs() {
		list := rs.Ports.Of(id)
		for _, p := range list {
			askers[p.Namespace().ID] = asker{Resolver: rs, target: p.Namespace()}
		}
		if service := rs.Records.Container(id).ReplicaOf(); strings.Contains(service, "/") {
			services[service] = append(services[service], ports.Addrs(ports.AddressesOf(list))...)
		}
	}
	all := map[runtime.Identity]Pins{}
	for id, c := range askers {
		all[id] = c.pins(services)
	}
	return all
}

// pins returns the names that must not lead the asker to one of the services, although it sees that.
func (c asker) pins(services map[string][]netip.Addr) Pins {
	list := c.ports()
	visible := c.through(list)
	own := strings.ToLower(c.project())
	suffixes := []string{""}
	for _, p := range list {
		suffixes = append(suffixes, c.networkNames(p)...)
	}
	pins := Pins{}
	for service, addrs := range services {
		project, name, _ := strings.Cut(service, "/")
		if project == own || !slices.ContainsFunc(addrs, visible) {
			continue
		}
		for _, suffix := range suffixes {
			meant, given := c.Means(name, suffix)
			if given != nil && slices.ContainsFunc(addrs, func(a netip.Addr) bool { return visible(a) && !given(a) }) {
				pins[strings.TrimSuffix(name+"."+suffix, ".")] = c.localAddrs(meant, given)
			}
		}
	}
	return pins
}

// localAddrs returns those addresses of a short name that are on this host and are given, in order.
func (rs *Resolver) localAddrs(name string, given func(netip.Addr) bool) (addrs []netip.Addr) {
	for _, r := range rs.Names.Lookup(rs.Cfg.Domain.Complete(name)) {
		if given(r.Addr) && rs.Ports.Has(r.OwnerID) {
			addrs = append(addrs, r.Addr)
		}
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	return addrs
}
