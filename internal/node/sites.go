package node

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"weave.example/weave/peer"
	"weave.example/weave/runtime"
	overlay "weave.example/weave/stack/host"
)

// setSites gives this host and its containers routes to these sites, and to no others. It logs failures. Calls must not overlap, and ctx
// must last as long as the daemon.
func (n *node) setSites(ctx context.Context, sites []runtime.Site) {
	var err error
	if n.bridge != nil {
		err = errors.Join(n.bridge.PassSites(sites), n.bridge.RouteSites(sites, n.underlay()))
	} else {
		list := make([]overlay.Site, len(sites))
		for i, s := range sites {
			list[i] = overlay.Site(s)
		}
		n.presence.SetSites(list)
	}
	if err = errors.Join(err, n.ports.SetSites(ctx, sites)); err != nil && ctx.Err() == nil {
		n.log.Warn("not every route to a site could be set", "err", err)
	}
}

// underlay returns a function that lists the addresses of peers and connections. The list includes those of the previous run, whose peers
// may not be back yet. The function is not safe for concurrent use.
func (n *node) underlay() func() []netip.Addr {
	var last *peer.View
	var list []netip.Addr
	return func() []netip.Addr {
		if v := n.mesh.View.Load(); v != last {
			last, list = v, underlayOf(v, n.memory.Mesh.Addresses)
		}
		return list
	}
}

// underlayOf returns the IP addresses in a view and in more, which has the form host:port.
func underlayOf(v *peer.View, more []string) (list []netip.Addr) {
	add := func(texts ...string) {
		for _, text := range texts {
			if at, err := netip.ParseAddrPort(text); err == nil {
				list = append(list, at.Addr().Unmap())
			}
		}
	}
	add(more...)
	for _, c := range v.Connections {
		add(c.Address)
	}
	for _, nb := range v.Neighbours {
		list = append(list, nb.Remote.Addr().Unmap())
	}
	for _, p := range v.Peers {
		add(p.Addresses...)
		for link := range p.Connections.All() {
			add(link.Address, link.Observed)
		}
	}
	slices.SortFunc(list, netip.Addr.Compare)
	return slices.Compact(list)
}
