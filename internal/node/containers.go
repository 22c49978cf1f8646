package node

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/drivers"
	"weave.example/weave/internal/node/drivers/podman"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/observe/flows"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// openRecords loads the records of containers, and creates the clients of their engines.
func (n *node) openRecords(context.Context, *part) (err error) {
	n.records = inventory.OpenRecords(n.store)
	n.engines, err = inventory.OpenEngines(n.cfg, n.continues(), n.log)
	return err
}

// openResidents loads the containers that run in each namespace.
func (n *node) openResidents(_ context.Context, p *part) error {
	n.residents = inventory.OpenResidents(n.ports, n.cfg.Paths.Run, n.log)
	p.reset = func(context.Context) error { return n.residents.Reset() }
	return nil
}

// openHealth restores the health of containers.
func (n *node) openHealth(_ context.Context, p *part) error {
	checks := &podman.Checks{Log: n.log}
	n.health = names.OpenHealth(names.HealthConfig{
		Store: n.store, Records: n.records, Residents: n.residents, Ports: n.ports, Engines: n.engines, Checks: checks,
	})
	p.loop(followEngines, "follow the containers' health", n.health.Run)
	p.close = checks.Wait
	return nil
}

// openAttach opens the ways onto networks and off them.
func (n *node) openAttach(_ context.Context, p *part) error {
	parts := attach.Deps{
		Cfg: n.cfg, Records: n.records, Ports: n.ports, Networks: n.networks, Bridge: n.bridge, Addresses: n.ipam, Subnets: n.subnets,
		Names: n.names, Naming: n.naming, Log: n.log,
	}
	n.sequence = &attach.Sequence{Claims: n.claims, Allocator: n.ipam, Segments: n.catalogue, Roster: n.roster, Policy: n.policy, Names: n.naming}
	n.ways = attach.NewWays(parts, n.sequence)
	n.releaser = attach.OpenReleaser(parts)
	n.targets = &attach.Finder{
		Self: n.memory.Name.String(), Engines: n.engines, Records: n.records, Ports: n.ports, Names: n.names, Directory: n.known.Directory,
		Alive: n.naming.Alive, OwnerOf: n.releaser.OwnerOf,
	}
	p.describe = n.describeContainers
	return nil
}

// openWithdrawals loads the interfaces that weave has taken from running containers.
func (n *node) openWithdrawals(_ context.Context, p *part) error {
	n.withdrawals = attach.OpenWithdrawals(attach.WithdrawalsConfig{
		Cfg: n.cfg, Store: n.store, Records: n.records, Ports: n.ports, Networks: n.networks, Engines: n.engines, Addresses: n.ipam,
		Subnets: n.subnets, Names: n.names, Ways: n.ways, Releaser: n.releaser, Directory: n.known.Directory, Log: n.log,
	})
	p.reset = func(ctx context.Context) error {
		n.withdrawals.NoteReset(ctx)
		return nil
	}
	p.do(takeAddresses, func(ctx context.Context) { _ = n.withdrawals.FollowNetworks(ctx) }) // before the engines' lists; Run tries again
	p.loop(takeAddresses, "follow renumbered networks", func(ctx context.Context) error {
		changed, stop := n.catalogue.Watch()
		defer stop()
		return n.withdrawals.Run(ctx, changed)
	})
	return nil
}

// openContainers serves the verbs on containers, and follows their engines.
func (n *node) openContainers(_ context.Context, p *part) error {
	parts := drivers.Deps{
		Cfg: n.cfg, Engines: n.engines, Records: n.records, Ports: n.ports, Networks: n.networks, Addresses: n.ipam, Subnets: n.subnets,
		Names: n.names, Health: n.health, Singles: n.claims, Naming: n.naming, Ways: n.ways, Releaser: n.releaser, Targets: n.targets,
		Residents: n.residents, Withdrawals: n.withdrawals, Log: n.log.With("part", "containers"),
	}
	n.verbs = &drivers.Verbs{Deps: parts, HasPolicy: func() bool { return n.policy.Shown.Load() != nil }, HostLines: n.exposure.Shown}
	n.watcher = drivers.NewWatcher(parts, map[string]drivers.Driver{config.EngineDocker: n.docker}, n.docker.Delay)
	if n.ipam != nil && !n.cfg.SharesBridge {
		n.ipam.OnYield(n.readdress)
	}
	p.loop(takeInterfaces, "clean up after containers", n.watcher.CleanUp)
	p.loop(followEngines, "follow the container engines", n.watcher.Run)
	n.onChange(func(...string) { n.watcher.ReviewMembers() })
	p.loop(followEngines, "follow the containers that share namespaces", n.watcher.FollowMembers)
	p.operations = n.verbs.Operations()
	p.describe = n.watcher.Describe
	return nil
}

// describeContainers adds the containers' interfaces to a description. The part for names has added those before.
func (n *node) describeContainers(_ context.Context, d *api.Description) {
	if d.Attached = n.ports.Count(); !d.Wants(api.WithContainers) {
		return
	}
	known := n.catalogue.List()
	for _, p := range n.ports.All() {
		e := n.roster.Endpoint(p.OwnerID())
		d.Containers = append(d.Containers, api.Interface{
			ID: p.OwnerID(), Name: cmp.Or(n.records.NameOf(p.ID), nameOfNamespace(p, d.Names)), Network: networkOf(p, known), Segment: p.Segment,
			MAC: p.MAC.String(), Addresses: p.Addresses, Health: n.health.Of(p.OwnerID()),
			Service: flows.ServiceOf(e.ID, n.workloadOf(e.Labels), e.Names, e.Labels), Healthy: n.health.Healthy(p.OwnerID()),
		})
	}
}

// nameOfNamespace returns a name for a port that no engine has named. A registered name says more than a PID or a path.
func nameOfNamespace(p ports.Port, names []api.HostedName) string {
	if p.Target.Kind != runtime.ByName {
		owner := p.OwnerID()
		if at := slices.IndexFunc(names, func(n api.HostedName) bool { return n.Owner == owner }); at >= 0 {
			label, _, _ := strings.Cut(names[at].Name, ".")
			return label
		}
	}
	return cmp.Or(p.Target.Text, p.ID)
}

// networkOf returns the name of a port's network.
func networkOf(p ports.Port, known networks.List) string {
	var first netip.Addr
	if len(p.Addresses) > 0 {
		first = p.Addresses[0].Addr()
	}
	return known.NameAt(p.Segment, first)
}

// openEndpoints creates the service that answers interface requests from the CNI and Podman plugins.
func (n *node) openEndpoints(_ context.Context, p *part) error {
	e := &drivers.Endpoints{
		Subnets: n.subnets, Networks: n.catalogue.List, Ports: n.ports, Records: n.records, Ways: n.ways, Releaser: n.releaser,
		Dual: n.cfg.Addresses.PodDual, MTU: func() int { return n.cfg.MTU }, Run: n.cfg.Paths.Run, Log: n.log.With("part", "endpoints"),
	}
	if n.ipam != nil {
		e.Default = n.cfg.Addresses.DefaultSubnet
	}
	if n.bridge != nil {
		e.MTU, e.Gateway = n.bridge.MTU, n.gateway
	}
	if at := n.naming.NameServer(); at.IsValid() {
		e.NameServers = []netip.Addr{at}
		e.Search = []string{n.cfg.Names.Domain.String()}
	}
	n.endpoints = e
	p.do(followEngines, e.CatchUp)
	p.operations = e.Operations()
	return nil
}
