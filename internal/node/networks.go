package node

import (
	"context"
	"net/netip"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/members"
	networkloop "weave.example/weave/internal/node/networks"
	"weave.example/weave/internal/node/podmannets"
	"weave.example/weave/internal/node/queue"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/networks"
)

// openCatalogue opens the catalogue of networks, which all hosts share, and the table of their members.
func (n *node) openCatalogue(_ context.Context, p *part) error {
	n.catalogue = networkloop.Open(networks.Config{Range: n.cfg.Addresses.Range, Shared: n.cfg.Addresses.DefaultSubnet}, n.store, n.mesh, n.log.With("part", "networks"))
	p.loop(decide, "manage networks", n.catalogue.Run)
	p.loop(decide, "announce the host's subnets", n.catalogue.AnnounceRoutes)
	p.describe, n.known = n.catalogue.Describe, members.New(n.catalogue.View)
	return nil
}

// openPodman restores the records of Podman's networks.
func (n *node) openPodman(_ context.Context, p *part) error {
	log := n.log.With("part", "networks")
	cfg := podmannets.Config{
		Self: n.memory.Name, Default: n.cfg.Addresses.DefaultSubnet, Catalogue: n.catalogue, Store: n.store, Log: log,
		Dir: podmannets.UsualDir(),
		Avoid: func() []netip.Prefix {
			list, err := networkloop.Avoided()
			if err != nil {
				log.Info("cannot read the host's routes; a new subnet may overlap them", "err", err)
			}
			return list
		},
	}
	if n.bridge != nil {
		changed := make(chan struct{}, 1)
		cfg.Changed, cfg.Bridges = changed, func(names []string) { n.bridge.CloseBridges(config.EnginePodman, names) }
		p.loop(takeInterfaces, "notice Podman's bridges", func(ctx context.Context) error {
			if err := netlink.WatchRoutes(ctx, func() { queue.Wake(changed) }); err != nil { // a bridge gets its route before its first container starts
				log.Info("Podman's bridges with custom names are closed only after some seconds", "err", err)
				<-ctx.Done()
			}
			return nil
		})
	}
	podman := podmannets.Open(cfg)
	p.loop(takeInterfaces, "maintain Podman's networks", podman.Run)
	p.operations = podman.Operations()
	return nil
}
