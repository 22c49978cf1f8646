package names

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

// A localService holds the containers of this host whose service of Compose has one name.
type localService struct {
	addrs  map[string][]netip.Addr // by project
	shared bool                    // something else has the name too, or a claim has it
}

// Pins returns the pins of the engines' containers. An engine knows no projects, so it would answer with every local container that has
// a service's name.
func (rs *Resolver) Pins() map[runtime.Identity]Pins {
	services := rs.localServices()
	all := map[runtime.Identity]Pins{}
	byView := map[string]Pins{}
	for _, id := range rs.Records.IDs() {
		for _, p := range rs.Ports.Of(id) {
			c := asker{Resolver: rs, target: p.Namespace()}
			view := c.view()
			if byView[view] == nil {
				byView[view] = c.pins(services)
			}
			all[c.target.ID] = byView[view]
		}
	}
	return all
}

// localServices returns this host's services by their names.
func (rs *Resolver) localServices() map[string]*localService {
	all := map[string]*localService{}
	for _, id := range rs.Records.IDs() {
		project, name, composed := strings.Cut(rs.Records.Container(id).ReplicaOf(), "/")
		if !composed {
			continue
		}
		if all[name] == nil {
			other := func(r dns.Record) bool { return !strings.EqualFold(rs.Names.ServiceAt(r.Addr), project+"/"+name) }
			shared := rs.Claims().Claimed(name) || slices.ContainsFunc(rs.Names.Lookup(rs.Cfg.Domain.Complete(name)), other)
			all[name] = &localService{addrs: map[string][]netip.Addr{}, shared: shared}
		}
		all[name].addrs[project] = append(all[name].addrs[project], ports.Addrs(ports.AddressesOf(rs.Ports.Of(id)))...)
	}
	return all
}

// view returns a text that is equal for askers to which the names of services mean the same.
func (c asker) view() string {
	list := c.ports()
	view := c.project()
	for _, p := range list {
		view += fmt.Sprintln(p.Segment, p.Endpoint.Network, len(p.Addresses))
	}
	for _, e := range c.searchOrder(list) {
		view += fmt.Sprintln(e.Network, e.Links)
	}
	return view
}

// pins returns the names that must not lead the asker to another project's service, although it sees that.
func (c asker) pins(services map[string]*localService) Pins {
	list := c.ports()
	visible := c.through(list)
	own := strings.ToLower(c.project())
	suffixes := []string{""}
	for _, p := range list {
		suffixes = append(suffixes, c.networkNames(p)...)
	}
	pins := Pins{}
	for name, s := range services {
		if !s.shared && !c.Names.Created(own, name) {
			continue
		}
		var foreign []netip.Addr
		for project, addrs := range s.addrs {
			if project != own {
				foreign = append(foreign, addrs...)
			}
		}
		foreign = slices.DeleteFunc(foreign, func(a netip.Addr) bool { return !visible(a) })
		if len(foreign) == 0 {
			continue
		}
		for _, suffix := range suffixes {
			meant, given := c.Means(name, suffix)
			if given != nil && slices.ContainsFunc(foreign, func(a netip.Addr) bool { return !given(a) }) {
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
