package compare

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime/networks"
)

// A place is a name, an IP address, a MAC address or a service in one of the network's segments.
type place struct {
	segment uint16
	what    any
}

type (
	name    string
	mac     string
	service string
)

// InterfacesOf returns the interfaces of a host's containers, and its own.
func InterfacesOf(h api.Host) []api.Interface {
	all := slices.Clone(h.Containers)
	for _, i := range append([]api.Interface{{Network: api.DefaultNetwork, Addresses: h.Addresses}}, h.Joined...) {
		i.ID = api.HostOwner
		if len(i.Addresses) > 0 {
			all = append(all, i)
		}
	}
	return all
}

// names reports whether a name leads to an interface.
func names(n api.HostedName, i api.Interface) bool {
	return n.Owner == i.ID && slices.ContainsFunc(i.Addresses, func(p netip.Prefix) bool { return p.Addr() == n.Address })
}

// segmentOf returns the segment in which a host's name resolves.
func segmentOf(h api.Host, n api.HostedName) uint16 {
	for _, list := range [][]api.Interface{h.Containers, h.Joined} {
		for _, i := range list {
			if slices.ContainsFunc(i.Addresses, func(p netip.Prefix) bool { return p.Contains(n.Address) }) {
				return i.Segment
			}
		}
	}
	return 0
}

// holdersOf lists all that is taken in a network.
func holdersOf(theirs Network) map[place]string {
	all := map[place]string{}
	for _, h := range theirs.Hosts {
		labels := map[string]string{}
		for _, i := range InterfacesOf(h) {
			label := Label(i) + " on " + h.Label()
			if i.ID == api.HostOwner {
				label = h.Label()
			}
			labels[i.ID] = label
			all[place{i.Segment, mac(i.MAC)}] = label
			all[place{i.Segment, service(cmp.Or(i.Service, i.Name))}] = label
			for _, p := range i.Addresses {
				all[place{i.Segment, p.Addr()}] = label
			}
		}
		for _, n := range h.Names {
			all[place{segmentOf(h, n), name(n.Name)}] = cmp.Or(labels[n.Owner], h.Label())
		}
	}
	for _, s := range theirs.Clients.Clients {
		all[place{0, s.Addrs[0].Addr()}] = "the client " + s.Name
		for _, seat := range s.Visit.Seats {
			if n := theirs.Catalogue.Networks.Get(seat.Network); n != nil {
				for _, p := range seat.Addrs {
					all[place{n.Segment, p.Addr()}] = "the client " + s.Name
				}
			}
		}
	}
	for _, n := range theirs.Catalogue.Networks {
		for _, a := range n.Reserved {
			all[place{n.Segment, a}] = "the network " + n.Name
		}
	}
	return all
}

// segmentSets returns the segments of each container, host and client that is in several. A name in one of them can hide that in another.
func segmentSets(theirs Network) (sets [][]uint16) {
	for _, h := range theirs.Hosts {
		byOwner := map[string][]uint16{}
		for _, i := range InterfacesOf(h) {
			byOwner[i.ID] = append(byOwner[i.ID], i.Segment)
		}
		sets = slices.AppendSeq(sets, maps.Values(byOwner))
	}
	for _, s := range theirs.Clients.Clients {
		var set []uint16
		for _, g := range s.Networks {
			if segment, exists := theirs.segmentOf(g.Name); exists {
				set = append(set, segment)
			}
		}
		sets = append(sets, set)
	}
	sets = slices.DeleteFunc(sets, func(set []uint16) bool { return len(set) < 2 })
	slices.SortFunc(sets, slices.Compare)
	return slices.CompactFunc(sets, slices.Equal)
}

// segmentOf returns the segment of the network with a name.
func (theirs Network) segmentOf(network string) (segment uint16, exists bool) {
	if n := theirs.Catalogue.Networks.Get(network); n != nil {
		return n.Segment, true
	}
	return 0, network == networks.Default
}

// Label returns what users call the owner of an interface.
func Label(i api.Interface) string {
	if i.ID == api.HostOwner {
		return "this host"
	}
	return cmp.Or(i.Name, i.ID)
}
