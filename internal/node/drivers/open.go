package drivers

import (
	"context"
	"net/netip"

	"weave.example/weave/internal/node/access"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/drivers/docker"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/peer"
)

// Parts are the parts that engines, plugins and users ask for interfaces.
type Parts struct {
	*part.Daemon
	plane     *dataplane.Parts
	cluster   *cluster.Parts
	wiring    *wiring.Parts
	inventory *inventory.Parts
	addresses *addresses.Parts
	names     *names.Parts
	policies  *policies.Parts
	attach    *attach.Parts
	access    *access.Parts

	Docker    *docker.Part
	Endpoints *Endpoints
	Verbs     *Verbs
	Watcher   *Watcher
}

// Open opens the drivers of both engines, the plugins' service, the verbs on containers, and discovery.
func Open(ctx context.Context, d *part.Daemon, plane *dataplane.Parts, c *cluster.Parts, w *wiring.Parts, inv *inventory.Parts,
	a *addresses.Parts, n *names.Parts, pol *policies.Parts, at *attach.Parts, acc *access.Parts,
) (*Parts, error) {
	ps := &Parts{
		Daemon: d, plane: plane, cluster: c, wiring: w, inventory: inv, addresses: a, names: n, policies: pol, attach: at, access: acc,
	}
	return ps, d.Open(ctx,
		part.Always("open Docker's drivers", ps.openDocker),
		part.Always("serve the plugins", ps.openEndpoints),
		part.Always("follow the container engines", ps.openContainers),
		part.Always("load Podman's networks", ps.openPodman),
		part.Always("follow the ports of Podman's containers", ps.openProfiles),
		part.If(len(d.Cfg.Discovery) > 0, "open discovery", ps.openDiscovery),
		part.Always("open the Docker proxy", ps.openProxy),
	)
}

// openEndpoints creates the service that answers interface requests from the CNI and Podman plugins.
func (ps *Parts) openEndpoints(_ context.Context, p *part.Part) error {
	e := &Endpoints{
		Subnets: ps.addresses.Subnets, Networks: ps.addresses.Catalogue.List, Ports: ps.wiring.Ports, Records: ps.inventory.Records,
		Ways: ps.attach.Ways, Releaser: ps.attach.Releaser,
		Dual: ps.Cfg.Addresses.PodDual, MTU: func() int { return ps.Cfg.MTU }, Run: ps.Cfg.Paths.Run, Log: ps.Log.With("part", "endpoints"),
	}
	if ps.addresses.Allocator != nil {
		e.Default = ps.Cfg.Addresses.DefaultSubnet
	}
	if ps.plane.Bridge != nil {
		e.MTU = ps.plane.Bridge.MTU
		e.Gateway = ps.access.Gateway
	}
	if at := ps.names.Registrar.NameServer(); at.IsValid() {
		e.NameServers = []netip.Addr{at}
		e.Search = []string{ps.Cfg.Names.Domain.String()}
	}
	ps.Endpoints = e
	p.Do(part.FollowEngines, e.CatchUp)
	p.Operations = e.Operations()
	return nil
}

// openContainers serves the verbs on containers, and follows their engines.
func (ps *Parts) openContainers(_ context.Context, p *part.Part) error {
	deps := Deps{
		Cfg: ps.Cfg, Engines: ps.inventory.Engines, Records: ps.inventory.Records, Ports: ps.wiring.Ports,
		Networks: ps.addresses.Networks, Addresses: ps.addresses.Allocator, Subnets: ps.addresses.Subnets, Names: ps.names.Server,
		Health: ps.names.Health, Singles: ps.names.Claims, Naming: ps.names.Registrar, Ways: ps.attach.Ways,
		Releaser: ps.attach.Releaser, Targets: ps.attach.Targets, Residents: ps.inventory.Residents, Withdrawals: ps.attach.Withdrawals,
		Log: ps.Log.With("part", "containers"),
	}
	ps.Verbs = &Verbs{
		Deps: deps, HasPolicy: func() bool { return ps.policies.Enforcer.Shown.Load() != nil }, HostLines: ps.access.Exposure.Shown,
	}
	ps.Watcher = newWatcher(deps, map[string]Driver{config.EngineDocker: ps.Docker}, ps.Docker.Delay)
	if ps.addresses.Allocator != nil && !ps.Cfg.SharesBridge {
		ps.addresses.Allocator.OnYield(ps.readdress)
	}
	p.Loop(part.TakeInterfaces, "clean up after containers", ps.Watcher.CleanUp)
	p.Loop(part.FollowEngines, "follow the container engines", ps.Watcher.Run)
	ps.names.OnChange(func(...string) { ps.Watcher.ReviewMembers() })
	p.Loop(part.FollowEngines, "follow the containers that share namespaces", ps.Watcher.FollowMembers)
	p.Operations = ps.Verbs.Operations()
	p.Describe = ps.Watcher.Describe
	return nil
}

// openDiscovery opens the socket that describes the containers of all hosts.
func (ps *Parts) openDiscovery(_ context.Context, p *part.Part) error {
	d := openDiscovery(DiscoveryConfig{
		Shown: ps.Cfg.Discovery, Subnet: ps.Cfg.Addresses.DefaultSubnet, Dir: ps.Cfg.Paths.Discovery(), Table: ps.addresses.Members,
		Networks: ps.addresses.Catalogue.List, Log: ps.Log.With("part", "discovery"),
		Hosts: func(ctx context.Context) (DiscoveryHosts, error) {
			listed, err := ps.policies.Enforcer.Listed(ctx)
			mesh := ps.cluster.Mesh
			return DiscoveryHosts{Listed: listed, Silent: mesh.Silent(), Gone: mesh.View.Load().Gone, Carried: mesh.Carried()}, err
		},
	})
	ps.addresses.Members.OnChange(d.Changed)
	ps.cluster.Mesh.WatchView(func(*peer.View) { d.Changed() })
	ps.cluster.Mesh.WatchCarried(d.Changed)
	p.Loop(part.Answer, "serve discovery", d.Run)
	p.Loop(part.Answer, "follow the networks for discovery", func(ctx context.Context) error {
		changed, stop := ps.addresses.Catalogue.Watch()
		defer stop()
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-changed:
				d.Changed()
			}
		}
	})
	p.Describe = d.Describe
	p.Warnings = d.Warnings
	p.Close = d.Close
	return nil
}
