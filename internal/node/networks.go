package node

import (
	"context"
	"net/netip"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/networks"
)

// openCatalogue opens the catalogue of networks, which all hosts share, and the table of their members.
func (n *node) openCatalogue(_ context.Context, p *part) error {
	cfg := networks.Config{Range: n.cfg.Addresses.Range, Shared: n.cfg.Addresses.DefaultSubnet}
	n.catalogue = addresses.OpenCatalogue(cfg, n.store, n.mesh, n.sessions, n.log.With("part", "networks"))
	n.networks = &ports.Networks{Catalogue: n.catalogue, Ports: n.ports, Check: n.checkBypass}
	n.catalogue.AddOccupants(n.networks.Occupants)
	n.catalogue.AddOccupants(n.hostOccupants)
	n.ports.OnChange(func(string) { n.catalogue.Wake() })
	n.records.OnChange(func(owner string) {
		if owner == api.HostOwner {
			n.catalogue.Wake()
		}
	})
	p.do(takeAddresses, func(context.Context) { n.networks.ReportUse() })
	p.loop(decide, "manage networks", n.catalogue.Run)
	p.loop(decide, "store the networks that other hosts are in", n.catalogue.Remember)
	p.loop(decide, "announce the host's subnets", n.catalogue.AnnounceRoutes)
	p.describe = func(ctx context.Context, d *api.Description) {
		n.catalogue.Describe(ctx, d)
		if n.bridge != nil {
			n.catalogue.DescribeBypassed(d, n.bridge.Refusals)
		}
	}
	n.known = members.New(n.catalogue.View)
	p.operations = []api.Handler{api.Value(api.ListLabels, n.known.Labels)}
	return nil
}

// checkBypass returns an error if the containers of a network would bypass a rule of the host's firewall.
func (n *node) checkBypass(c networks.Network) error {
	if n.bridge == nil {
		return nil
	}
	return addresses.CheckBypass(c, n.bridge.Refusals)
}

// hostOccupants returns the networks that the host itself is in.
func (n *node) hostOccupants() (all []networks.Occupant) {
	for _, i := range n.records.Host() {
		all = append(all, networks.Occupant{Segment: i.Segment, Network: i.Network})
	}
	return all
}

// openSubnets opens the allocation of addresses in networks.
func (n *node) openSubnets(_ context.Context, p *part) error {
	n.subnets = &addresses.Subnets{
		Range: n.cfg.Addresses.Range, Addresses: n.ipam, Refresh: n.ipam.Refresh, Endpoints: n.addressUsers, Log: n.log.With("part", "networks"),
		Reserved: func(a netip.Addr) bool { return n.clients.Seated(a) || n.catalogue.List().Reserves(a) },
		Gateway:  func(a netip.Addr) bool { return n.catalogue.List().IsGateway(a) },
		Kept:     n.records.Kept,
		Unjudged: n.unjudged, Ephemeral: n.cfg.Ephemeral > 0,
	}
	n.ipam.OnChoose(n.subnets.AddStocked)
	p.loop(decide, "reserve the addresses of networks and clients", n.excludeAddresses)
	if n.cfg.Addresses.Init.Mode != ipam.InitObserver { // a short-lived host would take its shares with it
		p.loop(followEngines, "acquire addresses in networks", func(ctx context.Context) error { return n.subnets.Stock(ctx, n.catalogue) })
	}
	return nil
}

// unjudged names the container on another host that has announced an address, if its judge may not know of it. An unreachable host
// may not have told the judge of a second ticket, and a random IPv6 address may have none.
func (n *node) unjudged(p netip.Prefix) string {
	home := n.catalogue.List().Home(p.Addr())
	if home == nil {
		return ""
	}
	v := n.mesh.View.Load()
	k, found := n.known.Holder(members.Place{Segment: home.Segment, Addr: p.Addr()}, func(host peer.Name) bool {
		return host != v.Self.Name && !host.IsZero() && (p.Addr().Is6() || v.Peer(host) == nil)
	})
	if !found {
		return ""
	}
	e := members.EntryOf(new(n.known.ForFilter(k, n.known.Get(k))))
	return e.Name + " on " + e.Host()
}
