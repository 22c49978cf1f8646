package attach

import (
	"context"
	"errors"

	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/internal/node/wiring"
)

// Parts are the parts that put containers on networks, and take them off again.
type Parts struct {
	*part.Daemon
	plane     *dataplane.Parts
	cluster   *cluster.Parts
	wiring    *wiring.Parts
	inventory *inventory.Parts
	addresses *addresses.Parts
	names     *names.Parts
	policies  *policies.Parts
	clients   Clients

	Sequence    *Sequence
	Ways        *Ways
	Releaser    *Releaser
	Targets     *Finder
	Withdrawals *Withdrawals
	granter     *Granter
}

// Clients lists the WireGuard clients, whose sites no container may claim.
type Clients interface {
	PolicyClients() []policies.Client
	Watch() <-chan struct{}
}

// Open opens the ways onto networks and off them, and the parts that adjust the interfaces of running containers.
func Open(ctx context.Context, d *part.Daemon, plane *dataplane.Parts, c *cluster.Parts, w *wiring.Parts, inv *inventory.Parts,
	a *addresses.Parts, n *names.Parts, pol *policies.Parts, clients Clients,
) (*Parts, error) {
	ps := &Parts{Daemon: d, plane: plane, cluster: c, wiring: w, inventory: inv, addresses: a, names: n, policies: pol, clients: clients}
	return ps, d.Open(ctx,
		part.If(d.Cfg.AutoMTU, "follow the paths' MTU", ps.openMTU),
		part.Always("open the ways onto networks", ps.openAttach),
		part.Always("load the reserved addresses", ps.openGrants),
		part.If(d.Cfg.Addresses.Range.IsValid(), "find the addresses in use", ps.openInUse),
		part.Always("load the withdrawn interfaces", ps.openWithdrawals),
	)
}

// openAttach opens the ways onto networks and off them.
func (ps *Parts) openAttach(context.Context, *part.Part) error {
	deps := Deps{
		Cfg: ps.Cfg, Records: ps.inventory.Records, Ports: ps.wiring.Ports, Networks: ps.addresses.Networks, Bridge: ps.plane.Bridge,
		Addresses: ps.addresses.Allocator, Subnets: ps.addresses.Subnets, Names: ps.names.Server, Naming: ps.names.Registrar,
		Log: ps.Log,
	}
	ps.Sequence = &Sequence{
		Claims: ps.names.Claims, Allocator: ps.addresses.Allocator, Segments: ps.addresses.Catalogue, Roster: ps.policies.Roster,
		Policy: ps.policies.Enforcer, Names: ps.names.Registrar,
	}
	ps.Ways = newWays(deps, ps.Sequence)
	ps.Releaser = openReleaser(deps)
	ps.Targets = &Finder{
		Self: ps.Name.String(), Engines: ps.inventory.Engines, Records: ps.inventory.Records, Ports: ps.wiring.Ports,
		Names: ps.names.Server, Directory: ps.addresses.Members.Directory, Alive: ps.names.Registrar.Alive,
		OwnerOf: ps.Releaser.OwnerOf,
	}
	return nil
}

// openInUse keeps the addresses on this host's interfaces from being allocated.
func (ps *Parts) openInUse(_ context.Context, p *part.Part) error {
	inspector := &addresses.Inspector{
		Cfg: ps.Cfg, Records: ps.inventory.Records, Ports: ps.wiring.Ports, Bridge: ps.plane.Bridge, Addresses: ps.addresses.Allocator,
		Subnets: ps.addresses.Subnets, Log: ps.Log,
	}
	ps.addresses.Allocator.OnRefresh(inspector.Inspect)
	ps.addresses.Allocator.OnTaken(func(ctx context.Context) bool {
		found, err := ps.Releaser.Reap(ctx, "")
		return found && err == nil
	})
	p.Do(part.TakeAddresses, func(ctx context.Context) {
		if err := errors.Join(ps.Releaser.Settle(ctx), inspector.Adopt(ctx)); err != nil {
			ps.Log.Warn("cannot reclaim all addresses of the previous run; see 'weave ipam check'", "err", err)
		}
		ps.Ways.DescribePorts(ctx, ps.wiring.Ports.Endpoints()...)
	})
	p.Loop(part.TakeAddresses, "find the addresses in use", inspector.Run)
	return nil
}

// openWithdrawals loads the interfaces that weave has taken from running containers.
func (ps *Parts) openWithdrawals(_ context.Context, p *part.Part) error {
	ps.Withdrawals = openWithdrawals(WithdrawalsConfig{
		Cfg: ps.Cfg, Store: ps.Store, Records: ps.inventory.Records, Ports: ps.wiring.Ports, Networks: ps.addresses.Networks,
		Engines: ps.inventory.Engines, Addresses: ps.addresses.Allocator, Subnets: ps.addresses.Subnets, Names: ps.names.Server,
		Ways: ps.Ways, Releaser: ps.Releaser, Directory: ps.addresses.Members.Directory, Residents: ps.inventory.Residents, Log: ps.Log,
	})
	p.Reset = func(ctx context.Context) error {
		ps.Withdrawals.NoteReset(ctx)
		return nil
	}
	p.Do(part.TakeAddresses, func(ctx context.Context) { _ = ps.Withdrawals.FollowNetworks(ctx) }) // before the engines' lists; Run tries again
	p.Loop(part.TakeAddresses, "follow renumbered networks", func(ctx context.Context) error {
		changed, stop := ps.addresses.Catalogue.Watch()
		defer stop()
		return ps.Withdrawals.Run(ctx, changed)
	})
	return nil
}

// openMTU opens the adjustment of the MTU to the paths.
func (ps *Parts) openMTU(_ context.Context, p *part.Part) error {
	mtu := wiring.MTU{
		Bridge: ps.plane.Bridge, Resize: ps.names.Registrar.Resize, Mesh: ps.cluster.Mesh, Sessions: ps.plane.Sessions,
		Expected: ps.addresses.Allocator.HasSpace, Store: ps.Store, Log: ps.Log,
	}
	p.Loop(part.TakeInterfaces, "adjust the MTU", mtu.Run)
	return nil
}
