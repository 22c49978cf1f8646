package access

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/peer"
	"weave.example/weave/peer/clients"
	"weave.example/weave/runtime"
	overlay "weave.example/weave/stack/host"
)

// routeSites keeps the routes to the sites behind clients until ctx ends.
func (ps *Parts) routeSites(ctx context.Context) error {
	var had []runtime.Site
	return ps.Clients.Follow(ctx, func(all []clients.Status) {
		sites := []runtime.Site{}
		for _, s := range all {
			for _, subnet := range s.Routes {
				if i := slices.IndexFunc(s.Addrs, func(p netip.Prefix) bool { return p.Addr().Is4() == subnet.Addr().Is4() }); s.Fault == "" {
					sites = append(sites, runtime.Site{Subnet: subnet, Via: s.Addrs[i].Addr()})
				}
			}
		}
		if had == nil || !slices.Equal(had, sites) {
			had = sites
			ps.setSites(ctx, sites)
		}
	})
}

// setSites gives this host and its containers routes to these sites, and to no others. Calls must not overlap, and ctx must last as long as
// the daemon.
func (ps *Parts) setSites(ctx context.Context, sites []runtime.Site) {
	for _, s := range sites {
		if lan, ok := ps.lanIn(s.Subnet); ok {
			ps.Log.Warn("a site overlaps this host's LAN; containers reach that only through the site's router", "site", s.Subnet, "lan", lan)
		}
	}
	if ps.plane.Bridge != nil {
		ps.passSites(ctx, sites)
		_ = ps.plane.Bridge.RouteSites(sites, ps.underlay()) // it reports its failure
	} else {
		list := make([]overlay.Site, len(sites))
		for i, s := range sites {
			list[i] = overlay.Site(s)
		}
		ps.wiring.Presence.SetSites(list)
	}
	_ = ps.wiring.Ports.SetSites(ctx, sites) // likewise
}

// passSites writes the host's rules for the sites. It tries until that works or ctx ends.
func (ps *Parts) passSites(ctx context.Context, sites []runtime.Site) {
	failure.Resume(ctx, ps.Log, ps.plane.Bridge.PassSites(sites), ps.plane.Bridge.RepairRules, // the firewall has the sites even after an error
		"cannot write the host's rules for the sites behind clients; the host may drop their packets")
}

// lanIn returns a subnet of this host's interfaces that a site overlaps.
func (ps *Parts) lanIn(site netip.Prefix) (lan netip.Prefix, ok bool) {
	lans := ps.cluster.HostAddresses.LANs()
	if i := slices.IndexFunc(lans, site.Overlaps); i >= 0 {
		return lans[i], true
	}
	return lan, false
}

// hostsIn implements Host.HostsIn of package clients. Of other hosts it knows only the addresses.
func (ps *Parts) hostsIn(site netip.Prefix) string {
	if lan, ok := ps.lanIn(site); ok {
		return fmt.Sprintf("this host's LAN %s", lan)
	}
	for _, p := range ps.cluster.Mesh.View.Load().Peers {
		for _, text := range p.Addresses {
			if at, err := netip.ParseAddrPort(text); err == nil && p.Name != ps.Name && site.Contains(at.Addr()) {
				return fmt.Sprintf("the LAN of %s, which has the address %s", p.Nickname, at.Addr())
			}
		}
	}
	return ""
}

// describeClients adds the clients to a description, and the sites that cut this host's containers off its LAN.
func (ps *Parts) describeClients(ctx context.Context, d *api.Description) {
	ps.Clients.Describe(ctx, d)
	if len(ps.wiring.Ports.Sites()) == 0 {
		return
	}
	lans := ps.cluster.HostAddresses.LANs()
	for _, c := range ps.Clients.ListClients() {
		for _, route := range c.Routes {
			if i := slices.IndexFunc(lans, route.Overlaps); i >= 0 && c.State != api.ClientConnected && c.Fault == "" {
				d.AddProblems(api.ProblemClient, fmt.Sprintf("containers do not reach %s in this host's LAN %s, because it is the site of the client %s, "+
					"which is %s: connect that, or run 'weave client remove %[3]s'", route, lans[i], c.Name, c.State))
			}
		}
	}
}

// underlay returns a function that lists the addresses of peers, connections and this host's clients. The list includes those of the
// previous run, whose peers may not be back yet. The function is not safe for concurrent use.
func (ps *Parts) underlay() func() []netip.Addr {
	var last *peer.View
	var list []netip.Addr
	return func() []netip.Addr {
		if v := ps.cluster.Mesh.View.Load(); v != last {
			last, list = v, cluster.UnderlayOf(v, ps.cluster.Memory.Mesh.Addresses)
		}
		all := slices.Clip(list)
		for _, s := range ps.Clients.All() {
			if s.Visit.Host == ps.Name {
				all = append(all, s.Visit.Endpoint.Addr())
			}
		}
		return all
	}
}
