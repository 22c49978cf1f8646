package node

import (
	"context"
	"net/netip"

	"weave.example/weave/internal/node/attach"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
)

// openGrants lets containers use the addresses in their labels, and keeps those from being allocated.
func (n *node) openGrants(_ context.Context, p *part) error {
	cfg := attach.GrantsConfig{
		Store: n.store, Records: n.records, Ports: n.ports, Table: n.known, Calls: n.calls, View: n.mesh.View.Load, Zones: n.zones,
		Members: n.roster.Members, Allow: n.sequence.Allow, V6: n.cfg.Addresses.V6, Log: n.log.With("part", "grants"),
	}
	if n.ipam != nil {
		cfg.Allocator = n.ipam
	}
	n.grants = attach.OpenGranter(cfg)
	n.sequence.UseGrants(n.grants)
	if n.ipam != nil {
		n.ipam.OnClaim(n.grants.Refusal)
		n.subnets.OnTake(n.grants.Refusal)
		n.subnets.OnChoose(n.grants.Reserves)
	}
	n.onChange(func(...string) { n.grants.Wake() })
	n.mesh.WatchView(func(*peer.View) { n.grants.Wake() })
	n.known.OnChange(n.grants.WakeHolders)
	p.do(decide, n.grants.Start)
	p.loop(answer, "grant the addresses in labels", n.grants.Run)
	p.loop(answer, "follow the networks for labels", n.followZones)
	p.operations = n.grants.Operations()
	p.describe = n.grants.Describe
	return nil
}

// followZones announces the changes of networks and clients until ctx ends.
func (n *node) followZones(ctx context.Context) error {
	networks, stop := n.catalogue.Watch()
	defer stop()
	for clients := n.clients.Watch(); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-networks:
		case <-clients:
		}
		n.grants.WakeHolders()
	}
}

// zones lists the subnets of all networks, and the sites behind clients.
func (n *node) zones() (all []attach.Zone) {
	add := func(z attach.Zone, subnets ...netip.Prefix) {
		for _, p := range subnets {
			if p.IsValid() {
				z.Subnet = p.Masked()
				all = append(all, z)
			}
		}
	}
	a := n.cfg.Addresses
	common := attach.Zone{Name: "the default network"}
	add(common, a.Range, a.DefaultSubnet, a.V6, a.NodeV6)
	if a.V6.IsValid() && a.Range.IsValid() {
		add(common, ipam.V6(a.V6, a.Range))
	}
	for _, net := range n.catalogue.List() {
		add(attach.Zone{Name: "the network " + net.Name, Segment: net.Segment}, net.Prefixes()...)
	}
	for _, c := range n.policyClients() {
		add(attach.Zone{Name: "the site behind the client " + c.Name, Closed: true}, c.Routes...)
	}
	return all
}
