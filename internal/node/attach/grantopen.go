package attach

import (
	"context"
	"net/netip"

	"weave.example/weave/internal/node/part"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
)

// openGrants lets containers use the addresses in their labels, and keeps those from being allocated.
func (ps *Parts) openGrants(_ context.Context, p *part.Part) error {
	cfg := GrantsConfig{
		Store: ps.Store, Records: ps.inventory.Records, Ports: ps.wiring.Ports, Table: ps.addresses.Members, Calls: ps.cluster.Calls,
		View: ps.cluster.Mesh.View.Load, Zones: ps.zones, Members: ps.policies.Roster.Members, Allow: ps.Sequence.Allow,
		V6: ps.Cfg.Addresses.V6, Log: ps.Log.With("part", "grants"),
	}
	if ps.addresses.Allocator != nil {
		cfg.Allocator = ps.addresses.Allocator
	}
	ps.granter = openGranter(cfg)
	ps.Sequence.UseGrants(ps.granter)
	if ps.addresses.Allocator != nil {
		ps.addresses.Allocator.OnClaim(ps.granter.Refusal)
		ps.addresses.Subnets.OnTake(ps.granter.Refusal)
		ps.addresses.Subnets.OnChoose(ps.granter.Reserves)
	}
	ps.names.OnChange(func(...string) { ps.granter.Wake() })
	ps.cluster.Mesh.WatchView(func(*peer.View) { ps.granter.Wake() })
	ps.addresses.Members.OnChange(ps.granter.WakeHolders)
	p.Do(part.Decide, ps.granter.Start)
	p.Loop(part.Answer, "grant the addresses in labels", ps.granter.Run)
	p.Loop(part.Answer, "follow the networks for labels", ps.followZones)
	p.Operations = ps.granter.Operations()
	p.Describe = ps.granter.Describe
	return nil
}

// followZones announces the changes of networks and clients until ctx ends.
func (ps *Parts) followZones(ctx context.Context) error {
	networks, stop := ps.addresses.Catalogue.Watch()
	defer stop()
	for clients := ps.clients.Watch(); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-networks:
		case <-clients:
		}
		ps.granter.WakeHolders()
	}
}

// zones lists the subnets of all networks, and the sites behind clients.
func (ps *Parts) zones() (all []Zone) {
	add := func(z Zone, subnets ...netip.Prefix) {
		for _, p := range subnets {
			if p.IsValid() {
				z.Subnet = p.Masked()
				all = append(all, z)
			}
		}
	}
	a := ps.Cfg.Addresses
	common := Zone{Name: "the default network"}
	add(common, a.Range, a.DefaultSubnet, a.V6, a.NodeV6)
	if a.V6.IsValid() && a.Range.IsValid() {
		add(common, ipam.V6(a.V6, a.Range))
	}
	for _, net := range ps.addresses.Catalogue.List() {
		add(Zone{Name: "the network " + net.Name, Segment: net.Segment}, net.Prefixes()...)
	}
	for _, c := range ps.clients.PolicyClients() {
		add(Zone{Name: "the site behind the client " + c.Name, Closed: true}, c.Routes...)
	}
	return all
}
