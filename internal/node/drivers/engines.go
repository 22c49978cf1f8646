package drivers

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
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	libpod "weave.example/weave/runtime/podman"
)

// openDocker opens Docker's network drivers.
func (ps *Parts) openDocker(_ context.Context, p *part.Part) error {
	ps.Docker = docker.New(docker.Host{
		Cfg: ps.Cfg, Store: ps.Store, Ports: ps.wiring.Ports, Bridge: ps.plane.Bridge, Addresses: ps.addresses.Allocator,
		Subnets: ps.addresses.Subnets, Names: ps.names.Server, Catalogue: ps.addresses.Catalogue, Engines: ps.inventory.Engines,
		Records: ps.inventory.Records, Networks: ps.addresses.Networks, Ways: ps.attach.Ways, Releaser: ps.attach.Releaser,
		Withdrawals: ps.attach.Withdrawals, Residents: ps.inventory.Residents, Contested: ps.names.Claims.Contested,
		NameServer: ps.names.Registrar.NameServer(), Log: ps.Log,
	})
	ps.names.AddEngine(names.Engine{LocalNames: ps.Docker, Server: runtime.DockerResolver()})
	p.Start(part.FollowEngines, ps.Docker.StartNetworks)
	p.Start(part.FollowEngines, ps.Docker.StartSwarm)
	p.Loop(part.FollowEngines, "close Docker's bridges", ps.Docker.FollowBridges)
	p.Loop(part.FollowEngines, "find containers without their networks", ps.Docker.Audit)
	p.Loop(part.FollowEngines, "follow the containers that join namespaces", ps.Docker.FollowJoiners)
	p.Do(part.AwaitEngines, ps.Docker.AwaitNetworks)
	p.Describe = ps.Docker.Describe
	p.Operations = []api.Handler{api.Action(api.SyncNetworks, func(ctx context.Context, _ api.None) error { return ps.Docker.SyncNetworks(ctx) })}
	p.Leave = func() {
		if ps.Resetting.Load() {
			ps.Docker.Abandon()
		}
	}
	return nil
}

// openProxy opens the Docker API proxy. Without Docker it only explains why it does not listen.
func (ps *Parts) openProxy(_ context.Context, p *part.Part) error {
	proxy, err := ps.Docker.OpenProxy(ps.Watcher.Await)
	p.Loop(part.FollowEngines, "serve the Docker proxy", proxy.Run)
	p.Operations = proxy.Operations()
	p.Describe = proxy.Describe
	p.Close = proxy.Close
	if err != nil && ps.Continues() {
		ps.Log.Warn("cannot open the Docker proxy; weave starts without it", "err", err) // its Run tries again
		return nil
	}
	return err
}

// openPodman opens Podman's hook, and restores the records of its networks.
func (ps *Parts) openPodman(_ context.Context, p *part.Part) error {
	log := ps.Log.With("part", "networks")
	cfg := podman.Config{
		Self: ps.Name, Default: ps.Cfg.Addresses.DefaultSubnet, Catalogue: ps.addresses.Catalogue, Store: ps.Store, Log: log,
		Dir: podman.UsualDir(),
		Avoid: func() []netip.Prefix {
			list, err := addresses.Avoided()
			if err != nil {
				log.Info("cannot read the host's routes; a new subnet may overlap them", "err", err)
			}
			return list
		},
	}
	if ps.plane.Bridge != nil {
		changed := make(chan struct{}, 1)
		cfg.Changed = changed
		cfg.Bridges = func(names []string) { ps.plane.Bridge.CloseBridges(config.EnginePodman, names) }
		cfg.Forward = ps.plane.Bridge.ForwardOutlets
		p.Loop(part.TakeInterfaces, "notice Podman's bridges", func(ctx context.Context) error {
			if err := netlink.WatchRoutes(ctx, func() { queue.Wake(changed) }); err != nil { // a bridge gets its route before its first container starts
				log.Info("Podman's bridges with custom names are closed only after some seconds", "err", err)
				<-ctx.Done()
			}
			return nil
		})
	}
	ps.names.AddEngine(names.Engine{LocalNames: podman.LocalNames{Rootless: ps.Cfg.Rootless}, Domain: runtime.PodmanDomain})
	nets := podman.Open(cfg)
	hooks := &podman.Hooks{
		Cfg: ps.Cfg, Ports: ps.wiring.Ports, Records: ps.inventory.Records, Naming: ps.names.Registrar, Watcher: ps.Watcher,
		Log: ps.Log,
	}
	p.Loop(part.TakeInterfaces, "maintain Podman's networks", nets.Run)
	if ps.Cfg.Engines.Endpoint(config.EnginePodman) != "" {
		p.Describe = nets.Describe
	}
	p.Operations = append(nets.Operations(), hooks.Operations()...)
	return nil
}

// openProfiles lets the daemon learn the exposed ports of Podman's containers while Podman has no service.
func (ps *Parts) openProfiles(_ context.Context, p *part.Part) error {
	changed := make(chan struct{}, 1)
	var shown atomic.Bool
	look := func(v *peer.View) {
		now := slices.ContainsFunc(v.Peers, func(p *peer.PeerView) bool { return p.Capabilities&peer.CapDiscovery != 0 })
		if shown.Swap(now) != now {
			queue.Wake(changed)
		}
	}
	look(ps.cluster.Mesh.View.Load())
	ps.cluster.Mesh.WatchView(look)
	ps.wiring.Ports.OnChange(func(string) { queue.Wake(changed) })
	ps.inventory.Residents.OnPut(func(string) { queue.Wake(changed) })
	profiles := &podman.Profiles{
		Residents: ps.inventory.Residents, Changed: changed, Inspect: libpod.InspectLocal, Unchecked: ps.names.Health.Note,
		Log:    ps.Log.With("part", "discovery"),
		Needed: func() bool { return shown.Load() && !ps.inventory.Engines.Named(config.EnginePodman).Connected() },
	}
	p.Loop(part.Answer, "read the ports of Podman's containers", profiles.Run)
	return nil
}
