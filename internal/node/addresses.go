package node

import (
	"context"
	"net/netip"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/internal/node/allocator"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
)

// openAddresses opens the allocator.
func (n *node) openAddresses(_ context.Context, p *part) error {
	var lacks bool
	if n.cfg.Addresses, lacks = n.cfg.Addresses.WithoutV6(); lacks {
		n.log.Info("this kernel has no IPv6: containers get IPv4 addresses only")
	}
	later := allocator.Callbacks{ // these parts are opened later
		Reap:    func(ctx context.Context) (bool, error) { return n.containers.Reap(ctx, "") },
		Inspect: func(ctx context.Context) { n.containers.Inspect(ctx) },
		Kept:    func() map[netip.Addr]bool { return n.containers.KeptInRange() },
	}
	if !n.cfg.SharesBridge {
		later.Readdress = func(ctx context.Context, h ipam.Holding) { n.exposure.Readdress(ctx, h) }
	}
	self := ipam.Config{Name: n.memory.Name, Nickname: n.cfg.Nickname, Ephemeral: n.cfg.Ephemeral}
	n.ipam = allocator.Open(n.cfg.Addresses, self, n.store, n.mesh, later, n.log.With("part", "ipam"))
	p.loop(decide, "allocate addresses", n.ipam.Run)
	p.loop(decide, "reserve the addresses of networks and clients", n.excludeAddresses)
	p.operations, p.describe, p.metrics = n.ipam.Operations(), n.ipam.Describe, []prometheus.Collector{allocator.Metrics{Loop: n.ipam}}
	if n.join == nil || !n.join.OldRange.IsValid() { // a join changes the range on purpose
		p.warnings = func(context.Context) []string { return n.ipam.Warnings }
	}
	return nil
}

// excludeAddresses keeps the allocator from handing out what networks have reserved, and the addresses of clients. It runs until ctx ends.
func (n *node) excludeAddresses(ctx context.Context) error {
	changed, stop := n.catalogue.Watch()
	defer stop()
	var had []netip.Prefix
	for clients := n.clients.Watch(); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-clients:
		}
		var in ipam.Exclude
		for _, s := range n.catalogue.List() {
			if s.Shared && !runtime.IsShared(s.Options) {
				in.Prefixes = append(in.Prefixes, s.Subnet)
			}
			for _, a := range s.Reserved {
				in.Prefixes = append(in.Prefixes, netip.PrefixFrom(a, a.BitLen()))
			}
		}
		for _, s := range n.clients.All() {
			in.Prefixes = append(in.Prefixes, netip.PrefixFrom(s.Addrs[0].Addr(), 32))
			for _, seat := range s.Visit.Seats { // those in shared networks are in the range
				if a := seat.Addrs[0].Addr(); n.clients.Seated(a) {
					in.Prefixes = append(in.Prefixes, netip.PrefixFrom(a, 32))
				}
			}
		}
		if !slices.Equal(had, in.Prefixes) {
			had = in.Prefixes
			_ = n.ipam.Send(ctx, in) // fails only when ctx ends
		}
	}
}

// rangeOwners returns the nicknames of the hosts that own a part of the address range. They keep it while they are down.
func (n *node) rangeOwners() map[peer.Name]string {
	owners := map[peer.Name]string{}
	if n.ipam != nil {
		for _, s := range n.ipam.View().Segments {
			owners[s.Owner] = s.Nickname
		}
	}
	return owners
}
