package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/runtime/plugin"
)

// CreateNetwork implements plugin.Driver. It makes the checks that do not depend on the network's name, which only Sync learns.
func (n *Nets) CreateNetwork(_ context.Context, net plugin.Network) error {
	if len(net.Subnets) > 0 && n.isCreating(net.Subnets[0]) {
		return nil
	}
	asked := described(net)
	asked.NoIPv4 = !slices.ContainsFunc(net.Subnets, func(s netip.Prefix) bool { return s.Addr().Is4() })
	for _, s := range asked.Subnets {
		switch {
		case s.Prefix.Bits() == 0:
			return errors.New("containers on weave need addresses: leave out --ipam-driver null")
		case s.Any(): // the allocator took it literally
			return errAnySize(s.Prefix)
		}
	}
	if err := n.checkNew(asked); err != nil {
		return err
	}
	shared := runtime.IsShared(net.Options)
	if net.IPv6 && !slices.ContainsFunc(net.Subnets, func(s netip.Prefix) bool { return s.Addr().Is6() }) { // before Docker 27
		return fmt.Errorf("this release of Docker chooses no IPv6 subnet: add one, such as --subnet %s", randomSubnet6(64))
	}
	for _, s := range net.Subnets {
		switch ours := n.cfg.Range.Overlaps(s); {
		case s.Addr().Is6():
		case shared && !ours:
			return fmt.Errorf("a network with --opt %s shares the default network and its range %s: add --subnet %s, or a part of it", runtime.OptionShared, n.cfg.Range, n.cfg.Default)
		case shared && s.Bits() < n.cfg.Range.Bits():
			return fmt.Errorf("the subnet %s overlaps %s, the address range of the default network: choose a part of that range", s, n.cfg.Range)
		}
		for _, o := range n.cfg.Catalogue.List() {
			for _, theirs := range o.Subnets() {
				// An equal subnet may belong to the same network, unless the engine already has that network.
				if !shared && !runtime.IsShared(o.Options) && theirs.Prefix.Overlaps(s) && (theirs.Prefix != s || o.Swarm() || n.has(o.ID)) {
					return fmt.Errorf("the subnet %s overlaps %s of the network %s: choose another one with --subnet", s, theirs.Prefix, o.Name)
				}
			}
		}
	}
	n.mu.Lock()
	n.created[net.ID] = time.Now()
	n.mu.Unlock()
	n.Poke()
	return nil
}

// checkNew returns an error if a user cannot create a network. Sync accepts those that the engine has already.
func (n *Nets) checkNew(net runtime.EngineNetwork) error {
	if err := runtime.CheckNewNetwork(net); err != nil {
		return err
	}
	for _, s := range net.Subnets {
		if !s.Any() && n.cfg.Range.Overlaps(s.Prefix) && !runtime.IsShared(net.Options) {
			return errors.New(networks.NotSeparate(s.Prefix, n.cfg.Range))
		}
	}
	return nil
}

// awaitCreated waits until the networks that clients have just created are in the catalogue, but no longer than networksTimeout after
// each creation.
func (n *Nets) awaitCreated(ctx context.Context) {
	_ = n.syncUntil(ctx, func() bool { // the caller notices the end of ctx
		n.mu.Lock()
		defer n.mu.Unlock()
		maps.DeleteFunc(n.created, func(_ string, at time.Time) bool { return time.Since(at) >= networksTimeout })
		return len(n.created) == 0
	})
}

// described returns what the driver is told about a network.
func described(net plugin.Network) runtime.EngineNetwork {
	out := runtime.EngineNetwork{Options: net.Options, IPv6: net.IPv6, Internal: net.Internal}
	for _, s := range net.Subnets {
		out.Subnets = append(out.Subnets, runtime.NetworkSubnet{Prefix: s})
	}
	return out
}

// has reports whether the engine has the network with this catalogue ID.
func (n *Nets) has(id string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.ContainsFunc(slices.Collect(maps.Values(n.known)), func(k known) bool { return k.Listed == id })
}

// DeleteNetwork implements plugin.Driver.
func (n *Nets) DeleteNetwork(ctx context.Context, id string) error {
	n.mu.Lock()
	k, ours := n.known[id], n.removing[id]
	n.deleted[id] = true
	delete(n.created, id)
	n.mu.Unlock()
	if k.Listed == "" || ours {
		return nil
	}
	n.forget(id)
	if err := n.cfg.Catalogue.Remove(ctx, k.Listed); err != nil { // dockerd removes it regardless, and Sync restores it
		n.cfg.Log.Info("a network that Docker has removed here stays on the other hosts, and will be recreated", "network", k.Name, "why", err)
	}
	n.Poke()
	return nil
}

// CreateEndpoint implements plugin.Driver.
func (n *Nets) CreateEndpoint(ctx context.Context, e plugin.Endpoint) (runtime.MAC, error) {
	if len(e.Addresses) == 0 {
		return e.MAC, errors.New("an endpoint needs an address")
	}
	k, err := n.await(ctx, e.Network)
	if err != nil {
		return e.MAC, err
	}
	e.MAC = cmp.Or(e.MAC, ports.NewMAC())
	endpoint := ports.Endpoint{Driver: ports.Docker, ID: e.ID, Network: e.Network, Addresses: e.Addresses, OwnsAddresses: !k.Ours, Interface: e.Interface}
	r := ports.Request{Endpoint: endpoint, MAC: e.MAC, Segment: k.Segment, Options: k.Options}
	from := &chosen{Subnets: n.cfg.Subnets, nets: n, network: k, list: e.Addresses}
	return e.MAC, n.Lease(ctx, r, from, n.takeRequester(e.Addresses))
}

// chosen is the attach.Source for the addresses that dockerd has chosen or was offered.
type chosen struct {
	attach.FromSubnets
	nets    *Nets
	network known
	list    []netip.Prefix
}

func (s *chosen) Take(ctx context.Context) ([]netip.Prefix, error) {
	misfit := s.nets.misfit(s.network)
	origin := addresses.Chosen
	if s.network.Ours {
		origin = addresses.Offered
	} else if misfit != "" {
		origin = addresses.ChosenTwice
	}
	switch err := s.nets.cfg.Subnets.Accept(ctx, s.list, origin); {
	case err == nil:
		s.Taken = s.list
		return s.list, nil
	case misfit != "":
		return nil, fmt.Errorf("%w. %s", err, misfit)
	case !s.network.Ours && api.KindOf(err) == api.KindUnavailable:
		return nil, fmt.Errorf("%w; for that, create the network with --ipam-driver %s", err, s.nets.cfg.Drivers[0])
	case !s.network.Ours && errors.Is(err, addresses.ErrInUse):
		return nil, fmt.Errorf("%w. %s: free it, or create the network again with --ipam-driver %s", err, textRepeats, s.nets.cfg.Drivers[0])
	default:
		return nil, err
	}
}

// textRepeats is part of the error for an address that is in use, in a network with Docker's own allocator.
const textRepeats = "If Docker has chosen that address, it will choose it again"

// await waits until a network is in the catalogue. It may have been created a moment ago.
func (n *Nets) await(ctx context.Context, id string) (k known, err error) {
	err = n.syncUntil(ctx, func() (ok bool) {
		k, ok = n.lookup(id)
		return ok
	})
	if err != nil {
		return k, fmt.Errorf("the hosts have not agreed on this network yet: %w", err)
	}
	if fault := cmp.Or(k.Fault, n.abandonment(k)); fault != "" {
		return k, errors.New(fault)
	}
	return k, nil
}

// Join implements plugin.Driver.
func (n *Nets) Join(ctx context.Context, network, id, sandbox string) (plugin.Joined, error) {
	k, _ := n.lookup(network)
	return n.HandOver(ctx, id, sandbox, k.Segment, k.Options)
}
