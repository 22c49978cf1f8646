package node

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/join"
	"weave.example/weave/internal/store"
)

// An invitation is the use of an invitation. See package joining.
type invitation struct {
	join.Terms
	sight     *join.Sight
	addresses config.AddressConfig // with the network's range
	checked   chan struct{}        // closed once this host may connect
	failure   error
}

func cannotJoin(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot join the network: %w", err)
}

// recall reads the saved state, and takes the range from it.
func (n *node) recall(context.Context, *part) (err error) {
	if n.memory, err = cluster.Recall(n.store, n.cfg); err != nil {
		return err
	}
	n.cfg.Addresses, err = n.cfg.Addresses.InRange(cluster.TakenRange(n.store.Get))
	return err
}

// TakenRange returns the range that a host has taken from its network, or an invalid prefix. A daemon may be running.
func TakenRange(stateDir string) netip.Prefix {
	values, _ := store.Peek(config.Paths{State: stateDir}.Store()) // it may be missing
	return cluster.TakenRange(func(key string) ([]byte, bool) { return values[key], true })
}

// redeem begins a join, unless this host has used the invitation before.
func (n *node) redeem(ctx context.Context, p *part) error {
	if n.memory.Joined(n.store, &n.cfg) {
		return nil
	}
	pass, err := n.memory.Redeem(ctx, n.cfg)
	if err != nil {
		return cannotJoin(err)
	}
	depth := join.Whole
	if n.found.absent || n.cfg.ForceJoin {
		depth = join.RangeOnly
	}
	j, err := n.visit(ctx, pass, depth)
	n.found = &checkpoint{records: append(n.found.records, cluster.Self(n.store)...)} // the invitation is now for this key alone
	if err != nil {
		return cannotJoin(err)
	}
	if err := checkRoutes(j.addresses); err != nil {
		return cannotJoin(err)
	}
	n.join = j
	n.cfg.Addresses = j.addresses
	p.close = func() { _ = cluster.AbortJoin(n.store) } // the next start reports a failure
	return n.memory.BeginJoin(n.store, &n.cfg, pass, j.Returns, n.found.records)
}

// visit looks at the network that has granted a pass.
func (n *node) visit(ctx context.Context, pass cluster.Pass, depth join.Depth) (*invitation, error) {
	j := &invitation{Terms: join.Terms{Invited: true}, checked: make(chan struct{})}
	err := n.memory.Visit(ctx, n.store, n.cfg, pass, func(ctx context.Context, link cluster.Link) (err error) {
		j.sight, err = join.Look(ctx, link, n.memory.Identity, depth)
		return err
	})
	if err != nil {
		return nil, err
	}
	j.Returns = j.sight.Includes(n.memory.Name, cluster.Known(n.store, n.cfg))
	theirs := j.sight.Addresses.Range()
	if j.addresses, err = n.cfg.Addresses.InRange(theirs); err != nil {
		return nil, err
	}
	switch own := j.addresses.Range; {
	case own != n.cfg.Addresses.Range:
		j.OldRange = n.cfg.Addresses.Range
	case own != theirs && own.Overlaps(theirs):
		return nil, fmt.Errorf("it has the range %v and this host %v, so both would give out the same addresses: join with --ipalloc-range %[1]v", theirs, own)
	}
	return j, nil
}

// checkRoutes refuses a range that the user has not chosen if it overlaps a route of the host.
func checkRoutes(c config.AddressConfig) error {
	if route, _ := config.OverlappingRoute(c.Range); route != "" && c.Unchosen {
		return fmt.Errorf("its range %v overlaps with existing route %s on host: remove that route, or accept it with --ipalloc-range %[1]v", c.Range, route)
	}
	return nil
}

// checkJoin implements api.CheckJoin.
func (n *node) checkJoin(ctx context.Context, q api.JoinRequest) error {
	if len(n.mesh.View.Load().Peers) > 1 { // they would take the visit for a clone
		return nil
	}
	cfg := n.cfg
	cfg.Invitation = q.Invitation
	if n.memory.Joined(n.store, &cfg) {
		return nil
	}
	pass, err := n.memory.Redeem(ctx, cfg)
	if err != nil {
		return err
	}
	j, err := n.visit(ctx, pass, join.Whole)
	if err != nil {
		return err
	}
	return errors.Join(checkRoutes(j.addresses), n.entry.Check(ctx, j.sight, j.Terms))
}

// isNewcomer reports whether this host must take the state of the next network that it meets. The hosts of a migration are in one already.
func (n *node) isNewcomer() bool { return n.join != nil || !n.memory.HadPeer() && n.guest == nil }

// hasPast reports whether this host has state that could conflict with a network's. It ignores the key "dns/peers", which every
// daemon saves.
func (n *node) hasPast() bool {
	saved := func(prefix string) bool { return len(n.store.List(prefix)) > 0 }
	return n.ports.Count() > 0 || len(n.withdrawals.Known()) > 0 ||
		slices.ContainsFunc([]string{"ipam/entry/", "policy/", "network/", "client/", "dns/single/", "dns/barred", "name/", "expose"}, saved)
}

// openEntry lets this host compare itself with a network, and enter it.
func (n *node) openEntry(_ context.Context, p *part) error {
	n.entry = &join.Entry{Door: n.door, Host: join.Host{
		Identity: n.memory.Identity, Dir: n.cfg.Paths.State, Store: n.store, Mesh: n.mesh, Secrets: n.secrets, Addresses: n.ipam, Subnets: n.subnets,
		Names: n.names, Singles: n.singles, Catalogue: n.catalogue, Clients: n.clients, Policy: n.policy, Log: n.log.With("part", "join"),
		Interfaces: join.Interfaces{
			List: func(ctx context.Context) api.Host {
				n.withdrawals.AwaitOwners(ctx)
				_, _ = n.releaser.Reap(ctx, "") // what it misses counts as running
				return n.describe(ctx, api.WithContainers).Host()
			},
			Withdraw: n.withdraw, Renew: n.renew, ReleaseIdle: n.withdrawals.ReleaseIdle, StopCommand: n.withdrawals.StopCommand,
			Follow: n.withdrawals.FollowNetworks, DropName: n.dropHostName, Known: n.withdrawals.Known,
			CloseNetwork: n.networks.Close, Lowest: n.docker.ChosenByDocker,
			Running: func(id string) (string, bool) { return n.records.NameOf(id), n.ports.Has(id) },
		},
	}}
	p.describe = n.entry.Describe
	p.operations = []api.Handler{api.Action(api.CheckJoin, func(ctx context.Context, q api.JoinRequest) error {
		if err := n.checkJoin(ctx, q); err != nil {
			return api.Invalid(cannotJoin(err).Error())
		}
		return nil
	})}
	switch {
	case n.join != nil:
		p.do(enter, func(ctx context.Context) {
			if err := n.completeJoin(ctx); err != nil && ctx.Err() == nil {
				n.join.failure = cannotJoin(err)
				n.stop()
			}
		})
	case n.door != nil:
		p.loop(enter, "wait for a network", n.entry.Run)
	}
	if n.ipam != nil {
		n.prepareReturn(p)
	}
	return nil
}

// prepareReturn lets this host give up the addresses that others have got during its absence.
func (n *node) prepareReturn(p *part) {
	r := &join.Return{Host: n.entry.Host}
	p.loop(enter, "replace revoked addresses", r.Replace)
	if n.cfg.Ephemeral == 0 {
		return
	}
	r.Gate = n.mesh.UseGate(func() bool {
		v := n.ipam.View()
		return v.Active > 0 || len(v.Revoked) > 0
	})
	p.loop(decide, "confirm borrowed addresses", r.Confirm)
	p.describe = func(ctx context.Context, d *api.Description) {
		n.entry.Describe(ctx, d)
		r.Describe(ctx, d)
	}
}

// completeJoin connects this host, unless its containers conflict with the network.
func (n *node) completeJoin(ctx context.Context) error {
	j := n.join
	if !n.cfg.ForceJoin {
		if err := n.entry.Check(ctx, j.sight, j.Terms); err != nil {
			return err
		}
	}
	j.sight = nil
	close(j.checked)
	return n.entry.Join(ctx, j.Terms, n.hasPast())
}

// grant admits an invited host. If that one joins, this host is its network, even if it never had a peer.
func (n *node) grant(psk, static [32]byte) []byte {
	gift, joins := n.secrets.Grant(psk, static)
	if joins && n.door != nil {
		n.door.Host()
	}
	return gift
}

// withdraw takes a container, or the host itself, out of a segment. reason follows "because" in the problem that reports it.
func (n *node) withdraw(ctx context.Context, ownerID string, segment uint16, reason string) error {
	if ownerID == api.HostOwner {
		return n.exposure.Withdraw(ctx, segment, reason)
	}
	defer n.docker.Recheck()
	return n.withdrawals.Withdraw(ctx, ownerID, segment, reason)
}

// renew gives a withdrawn interface a new address. If only the user can do that, the error has the command.
func (n *node) renew(ctx context.Context, ownerID string, segment uint16) (netip.Prefix, error) {
	if ownerID == api.HostOwner {
		return n.exposure.Renew(ctx, segment)
	}
	return n.withdrawals.Renew(ctx, ownerID, segment)
}
