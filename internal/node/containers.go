package node

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/containers"
	"weave.example/weave/internal/node/endpoints"
	"weave.example/weave/internal/node/expose"
	"weave.example/weave/internal/node/flows"
	"weave.example/weave/internal/node/podman"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// openContainers opens the records of containers, and the operations that attach them.
func (n *node) openContainers(_ context.Context, p *part) (err error) {
	checks := &podman.Checks{Log: n.log}
	n.containers, err = containers.Open(containers.Host{
		Self: n.memory.Name.String(), Cfg: n.cfg, Store: n.store, Ports: n.ports, Bridge: n.bridge, Resolve: n.host.Resolve, Addresses: n.ipam,
		Subnets: n.subnets, Names: n.names, Catalogue: n.catalogue, Directory: n.known.Directory, Checks: checks, Log: n.log,
		Singles: n.singles, Admit: n.admit, HasPolicy: func() bool { return n.policy.Shown.Load() != nil },
	})
	if err != nil {
		return err
	}
	n.engines = containers.NewEngines(n.containers)
	p.loop(takeInterfaces, "clean up after containers", n.containers.CleanUp)
	p.do(takeAddresses, func(ctx context.Context) {
		if err := n.containers.Adopt(ctx, expose.OwnerID); err != nil {
			n.log.Warn("cannot reclaim all addresses of the previous run; see 'weave ipam check'", "err", err)
		}
	})
	p.reset = func(ctx context.Context) error {
		n.containers.NoteReset(ctx)
		return nil
	}
	p.operations, p.describe, p.close = n.containers.Operations(), n.describeContainers, checks.Wait
	return nil
}

// describeContainers adds the containers' interfaces to a description. The part for names has added those before.
func (n *node) describeContainers(_ context.Context, d *api.Description) {
	if d.Attached = n.ports.Count(); !d.Wants(api.WithContainers) {
		return
	}
	known := n.catalogue.List()
	for _, p := range n.ports.All() {
		e := n.containers.Endpoint(p.OwnerID())
		d.Containers = append(d.Containers, api.Interface{
			ID: p.OwnerID(), Name: cmp.Or(n.containers.NameOf(p.ID), nameOfNamespace(p, d.Names)), Network: networkOf(p, known), Segment: p.Segment,
			MAC: p.MAC.String(), Addresses: p.Addresses, Health: n.containers.HealthOf(p.OwnerID()),
			Service: flows.ServiceOf(e.ID, n.workloadOf(e.Labels), e.Names, e.Labels), Healthy: n.containers.Healthy(p.OwnerID()),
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
	e := &endpoints.Endpoints{
		Subnets: n.subnets, Networks: n.catalogue.List, Ports: n.ports, Wiring: n.containers,
		Dual: n.cfg.Addresses.PodDual, MTU: func() int { return n.cfg.MTU }, Run: n.cfg.Paths.Run, Log: n.log.With("part", "endpoints"),
	}
	if n.ipam != nil {
		e.Default = n.cfg.Addresses.DefaultSubnet
	}
	if n.bridge != nil {
		e.MTU, e.Gateway = n.bridge.MTU, n.gateway
	}
	p.do(followEngines, e.CatchUp)
	p.operations = e.Operations()
	return nil
}
