package join

import (
	"context"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/access"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/drivers"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/observe"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/internal/node/wiring"
)

// Parts are the parts by which hosts enter and leave the network.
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
	drivers   *drivers.Parts
	observe   *observe.Parts
	invited   *Invitation // nil unless this host uses a new one

	Entry *Entry
}

// Open opens the entry into a network, the departure from it, and the commands on hosts. invited is the result of Redeem.
func Open(ctx context.Context, d *part.Daemon, plane *dataplane.Parts, c *cluster.Parts, w *wiring.Parts, inv *inventory.Parts,
	a *addresses.Parts, n *names.Parts, pol *policies.Parts, at *attach.Parts, acc *access.Parts, dr *drivers.Parts, o *observe.Parts,
	invited *Invitation,
) (*Parts, error) {
	ps := &Parts{
		Daemon: d, plane: plane, cluster: c, wiring: w, inventory: inv, addresses: a, names: n, policies: pol, attach: at, access: acc,
		drivers: dr, observe: o, invited: invited,
	}
	return ps, d.Open(ctx,
		part.Always("open the list of hosts", ps.openHosts),
		part.Always("prepare to join a network", ps.openEntry),
		part.If(d.Signalled != nil, "prepare to leave at shutdown", ps.openDeparture),
	)
}

// openHosts lets this host list and remove hosts, and change the password of all.
func (ps *Parts) openHosts(_ context.Context, p *part.Part) error {
	p.Operations = (&Hosts{
		Mesh: ps.cluster.Mesh, Secrets: ps.cluster.Secrets, Calls: ps.cluster.Calls, Address: ps.cluster.HostAddresses.Likeliest,
		Survey: ps.observe.Survey.Survey,
	}).Operations()
	return nil
}

// HasPast reports whether this host has state that could conflict with a network's. It ignores the key "dns/peers", which every
// daemon saves.
func (ps *Parts) HasPast() bool {
	saved := func(prefix string) bool { return len(ps.Store.List(prefix)) > 0 }
	return ps.wiring.Ports.Count() > 0 || len(ps.inventory.Records.Host()) > 0 || len(ps.attach.Withdrawals.Known()) > 0 ||
		slices.ContainsFunc([]string{"ipam/entry/", "policy/", "network/", "client/", "dns/single/", "dns/barred", "name/"}, saved)
}

// openEntry lets this host compare itself with a network, and enter it.
func (ps *Parts) openEntry(_ context.Context, p *part.Part) error {
	ps.Entry = &Entry{Door: ps.cluster.Door, Host: Host{
		Identity: ps.Identity, Dir: ps.Cfg.Paths.State, Store: ps.Store, Mesh: ps.cluster.Mesh, Secrets: ps.cluster.Secrets,
		Addresses: ps.addresses.Allocator, Subnets: ps.addresses.Subnets, Names: ps.names.Server, Singles: ps.names.Singles,
		Catalogue: ps.addresses.Catalogue, Clients: ps.access.Clients, Policy: ps.policies.Enforcer, Log: ps.Log.With("part", "join"),
		Interfaces: Interfaces{
			List: func(ctx context.Context) api.Host {
				ps.attach.Withdrawals.AwaitOwners(ctx)
				_, _ = ps.attach.Releaser.Reap(ctx, "") // what it misses counts as running
				return ps.Describe(ctx, api.WithContainers).Host()
			},
			Withdraw: ps.withdraw, Renew: ps.renew, ReleaseIdle: ps.attach.Withdrawals.ReleaseIdle,
			StopCommand: ps.attach.Withdrawals.StopCommand, Follow: ps.attach.Withdrawals.FollowNetworks,
			DropName: ps.access.DropHostName, Known: ps.attach.Withdrawals.Known, CloseNetwork: ps.addresses.Networks.Close,
			Lowest:  ps.drivers.Docker.ChosenByDocker,
			Running: func(id string) (string, bool) { return ps.inventory.Records.NameOf(id), ps.wiring.Ports.Has(id) },
		},
	}}
	p.Describe = ps.Entry.Describe
	p.Operations = []api.Handler{api.Action(api.CheckJoin, func(ctx context.Context, q api.JoinRequest) error {
		if err := ps.checkJoin(ctx, q); err != nil {
			return api.Invalid(cannotJoin(err).Error())
		}
		return nil
	})}
	switch {
	case ps.invited != nil:
		p.Do(part.Enter, func(ctx context.Context) {
			if err := ps.completeJoin(ctx); err != nil && ctx.Err() == nil {
				ps.invited.failure = cannotJoin(err)
				ps.Stop()
			}
		})
	case ps.cluster.Door != nil:
		p.Loop(part.Enter, "wait for a network", ps.Entry.Run)
	}
	if ps.addresses.Allocator != nil {
		ps.prepareReturn(p)
	}
	return nil
}

// prepareReturn lets this host give up the addresses that others have got during its absence.
func (ps *Parts) prepareReturn(p *part.Part) {
	r := &Return{Host: ps.Entry.Host}
	p.Loop(part.Enter, "replace revoked addresses", r.Replace)
	if ps.Cfg.Ephemeral == 0 {
		return
	}
	r.Gate = ps.cluster.Mesh.UseGate(func() bool {
		v := ps.addresses.Allocator.View()
		return v.Active > 0 || len(v.Revoked) > 0
	})
	p.Loop(part.Decide, "confirm borrowed addresses", r.Confirm)
	p.Describe = func(ctx context.Context, d *api.Description) {
		ps.Entry.Describe(ctx, d)
		r.Describe(ctx, d)
	}
}

// withdraw takes a container, or the host itself, out of a segment. reason follows "because" in the problem that reports it.
func (ps *Parts) withdraw(ctx context.Context, ownerID string, segment uint16, reason string) error {
	if ownerID == api.HostOwner {
		return ps.access.Exposure.Withdraw(ctx, segment, reason)
	}
	defer ps.drivers.Docker.Recheck()
	return ps.attach.Withdrawals.Withdraw(ctx, ownerID, segment, reason)
}

// renew gives a withdrawn interface a new address. If only the user can do that, the error has the command.
func (ps *Parts) renew(ctx context.Context, ownerID string, segment uint16) (netip.Prefix, error) {
	if ownerID == api.HostOwner {
		return ps.access.Exposure.Renew(ctx, segment)
	}
	return ps.attach.Withdrawals.Renew(ctx, ownerID, segment)
}
