package node

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
)

// openAddresses opens the allocator.
func (n *node) openAddresses(_ context.Context, p *part) error {
	var lacks bool
	if n.cfg.Addresses, lacks = n.cfg.Addresses.WithoutV6(); lacks {
		n.log.Info("this kernel has no IPv6: containers get IPv4 addresses only")
	}
	self := ipam.Config{Name: n.memory.Name, Nickname: n.cfg.Nickname, Ephemeral: n.cfg.Ephemeral}
	n.ipam = addresses.OpenAllocator(n.cfg.Addresses, self, n.store, n.mesh, n.log.With("part", "ipam"))
	n.ipam.OnChoose(func(last map[netip.Addr]bool) { maps.Copy(last, n.records.Kept()) })
	p.loop(decide, "allocate addresses", n.ipam.Run)
	p.operations, p.describe, p.metrics = n.ipam.Operations(), n.ipam.Describe, []prometheus.Collector{addresses.Metrics{Loop: n.ipam}}
	if n.join == nil || !n.join.OldRange.IsValid() { // a join changes the range on purpose
		p.warnings = func(context.Context) []string { return n.ipam.Warnings }
	}
	return nil
}

// openInUse keeps the addresses on this host's interfaces from being allocated.
func (n *node) openInUse(_ context.Context, p *part) error {
	inspector := &addresses.Inspector{Cfg: n.cfg, Records: n.records, Ports: n.ports, Bridge: n.bridge, Addresses: n.ipam, Subnets: n.subnets, Log: n.log}
	n.ipam.OnRefresh(inspector.Inspect)
	n.ipam.OnTaken(func(ctx context.Context) bool {
		found, err := n.releaser.Reap(ctx, "")
		return found && err == nil
	})
	p.do(takeAddresses, func(ctx context.Context) {
		if err := errors.Join(n.releaser.Settle(ctx), inspector.Adopt(ctx)); err != nil {
			n.log.Warn("cannot reclaim all addresses of the previous run; see 'weave ipam check'", "err", err)
		}
		n.ways.DescribePorts(ctx, n.ports.Endpoints()...)
	})
	p.loop(takeAddresses, "find the addresses in use", inspector.Run)
	return nil
}

// readdressTimeout bounds one change of address.
const readdressTimeout = 30 * time.Second

// readdress gives a running container, or the host itself, a new address after a conflict. It tries until that works or ctx ends.
func (n *node) readdress(ctx context.Context, h ipam.Holding) {
	_ = failure.Try(ctx, n.log, func() error { return n.changeAddress(ctx, h) },
		"cannot give a container a new address; it still shares its address with another", "address", h.CIDR, "owner", h.OwnerID)
}

// changeAddress is one attempt of readdress. It does nothing if the conflict is over.
func (n *node) changeAddress(ctx context.Context, h ipam.Holding) error {
	ctx, cancel := context.WithTimeout(ctx, readdressTimeout)
	defer cancel()
	change := n.exposure.Readdress
	if h.OwnerID != api.HostOwner {
		if p, _ := n.ports.InDefault(h.OwnerID); !slices.Contains(p.Addresses, h.CIDR) {
			return nil
		}
		change = n.verbs.Readdress
	}
	got, err := change(ctx, h)
	if err == nil && got != h.CIDR {
		n.log.Info("changed a container's address, because an older container on another host has the same one", "owner", h.OwnerID, "was", h.CIDR, "is", got)
	}
	return err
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
			if s.Shared {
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
