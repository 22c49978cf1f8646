package node

import (
	"context"
	"net/netip"
	"slices"
	"sync/atomic"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/drivers/docker"
	"weave.example/weave/internal/node/drivers/podman"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/netlink"
	libpod "weave.example/weave/runtime/podman"
)

// openDocker opens Docker's network drivers.
func (n *node) openDocker(_ context.Context, p *part) error {
	n.docker = docker.New(docker.Host{
		Cfg: n.cfg, Store: n.store, Ports: n.ports, Bridge: n.bridge, Addresses: n.ipam, Subnets: n.subnets, Names: n.names, Catalogue: n.catalogue,
		Engines: n.engines, Records: n.records, Networks: n.networks, Ways: n.ways, Releaser: n.releaser, Withdrawals: n.withdrawals,
		Residents: n.residents, Contested: n.claims.Contested, NameServer: n.naming.NameServer(), Log: n.log,
	})
	p.start(followEngines, n.docker.StartNetworks)
	p.start(followEngines, n.docker.StartSwarm)
	p.loop(followEngines, "close Docker's bridges", n.docker.FollowBridges)
	p.loop(followEngines, "find containers without their networks", n.docker.Audit)
	p.loop(followEngines, "follow the containers that join namespaces", n.docker.FollowJoiners)
	p.do(awaitEngines, n.docker.AwaitNetworks)
	p.describe = n.docker.Describe
	p.operations = []api.Handler{api.Action(api.SyncNetworks, func(ctx context.Context, _ api.None) error { return n.docker.SyncNetworks(ctx) })}
	p.leave = func() {
		if n.resetting.Load() {
			n.docker.Abandon()
		}
	}
	return nil
}

// openProxy opens the Docker API proxy. Without Docker it only explains why it does not listen.
func (n *node) openProxy(_ context.Context, p *part) error {
	proxy, err := n.docker.OpenProxy(n.watcher.Await)
	p.loop(followEngines, "serve the Docker proxy", proxy.Run)
	p.operations, p.describe, p.close = proxy.Operations(), proxy.Describe, proxy.Close
	if err != nil && n.continues() {
		n.log.Warn("cannot open the Docker proxy; weave starts without it", "err", err) // its Run tries again
		return nil
	}
	return err
}

// openPodman opens Podman's hook, and restores the records of its networks.
func (n *node) openPodman(_ context.Context, p *part) error {
	log := n.log.With("part", "networks")
	cfg := podman.Config{
		Self: n.memory.Name, Default: n.cfg.Addresses.DefaultSubnet, Catalogue: n.catalogue, Store: n.store, Log: log,
		Dir: podman.UsualDir(),
		Avoid: func() []netip.Prefix {
			list, err := addresses.Avoided()
			if err != nil {
				log.Info("cannot read the host's routes; a new subnet may overlap them", "err", err)
			}
			return list
		},
	}
	if n.bridge != nil {
		changed := make(chan struct{}, 1)
		cfg.Changed, cfg.Bridges = changed, func(names []string) { n.bridge.CloseBridges(config.EnginePodman, names) }
		cfg.Forward = n.bridge.ForwardOutlets
		p.loop(takeInterfaces, "notice Podman's bridges", func(ctx context.Context) error {
			if err := netlink.WatchRoutes(ctx, func() { queue.Wake(changed) }); err != nil { // a bridge gets its route before its first container starts
				log.Info("Podman's bridges with custom names are closed only after some seconds", "err", err)
				<-ctx.Done()
			}
			return nil
		})
	}
	nets := podman.Open(cfg)
	hooks := &podman.Hooks{Cfg: n.cfg, Ports: n.ports, Records: n.records, Naming: n.naming, Watcher: n.watcher, Log: n.log}
	p.loop(takeInterfaces, "maintain Podman's networks", nets.Run)
	if n.cfg.Engines.Endpoint(config.EnginePodman) != "" {
		p.describe = nets.Describe
	}
	p.operations = append(nets.Operations(), hooks.Operations()...)
	return nil
}

// openProfiles lets the daemon learn the exposed ports of Podman's containers while Podman has no service.
func (n *node) openProfiles(_ context.Context, p *part) error {
	changed := make(chan struct{}, 1)
	var shown atomic.Bool
	look := func(v *peer.View) {
		now := slices.ContainsFunc(v.Peers, func(p *peer.PeerView) bool { return p.Capabilities&peer.CapDiscovery != 0 })
		if shown.Swap(now) != now {
			queue.Wake(changed)
		}
	}
	look(n.mesh.View.Load())
	n.mesh.WatchView(look)
	n.ports.OnChange(func(string) { queue.Wake(changed) })
	n.residents.OnPut(func(string) { queue.Wake(changed) })
	profiles := &podman.Profiles{
		Residents: n.residents, Changed: changed, Inspect: libpod.InspectLocal, Unchecked: n.health.Note, Log: n.log.With("part", "discovery"),
		Needed: func() bool { return shown.Load() && !n.engines.Named(config.EnginePodman).Connected() },
	}
	p.loop(answer, "read the ports of Podman's containers", profiles.Run)
	return nil
}
