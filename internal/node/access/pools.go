package access

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

const (
	// claimTimeout bounds the wait for other hosts when a saved address is claimed at the start.
	claimTimeout = 5 * time.Second
	// exposeTimeout bounds the wait for an address that a command or a separate network needs.
	exposeTimeout = 3 * time.Second
)

// A pool has the addresses of one kind of network.
type pool interface {
	// asked returns what a user's request adds to a membership.
	asked(m *membership, net networks.Network, req api.ExposeRequest) addition
	// saved returns the additions that make all of a membership's state real.
	saved(m *membership, net networks.Network) []addition
	// dual returns held addresses with those that accompany them.
	dual(held []netip.Prefix) []netip.Prefix
	// free releases addresses that the records no longer list.
	free(ctx context.Context, held []netip.Prefix) error
}

// rangePool is the pool of the default network. The user asks for each address, and gives it names of its own.
type rangePool struct{ *ExposureConfig }

func (p rangePool) source(places ...inventory.Place) *attach.FromRange {
	return &attach.FromRange{Allocator: p.Allocator, Owner: OwnerID, Port: p.Stack.Link(0).Name, Places: places, Dual: p.dual}
}

func (p rangePool) asked(m *membership, _ networks.Network, req api.ExposeRequest) addition {
	places := slices.Clone(m.Places)
	places.Ask(req.Addresses)
	places = slices.DeleteFunc(places, func(at inventory.Place) bool { return len(inventory.Places{at}.Given(req.Addresses)) == 0 })
	source := p.source(places...)
	return addition{source, req.Names, func(s *state, _ []netip.Prefix) {
		s.Withdrawn = nil
		for _, at := range source.Places {
			s.put(at)
			s.bind(req.Names, at.Got)
		}
		s.Plain = runtime.Remove(s.Plain, source.Places.Addresses())
		if req.WithoutMasquerade {
			s.Plain = append(s.Plain, source.Places.Addresses()...)
		}
	}}
}

func (p rangePool) saved(m *membership, _ networks.Network) (all []addition) {
	for i, at := range m.Places {
		all = append(all, replacement(m, i, &reclaimed{p.source(at), p.Log}))
	}
	return all
}

// replacement returns the addition that gives place i its address from a source.
func replacement(m *membership, i int, source attach.Source) addition {
	return addition{source, m.namesAt(m.Places[i].Got), func(s *state, got []netip.Prefix) { s.readdress(i, got[0]) }}
}

func (p rangePool) dual(held []netip.Prefix) []netip.Prefix { return p.Addresses.Dual(held) }

func (p rangePool) free(ctx context.Context, held []netip.Prefix) error {
	p.Allocator.GiveBack(ctx, OwnerID, held)
	return nil
}

// reclaimed is the source of one saved address. The host keeps that even if it cannot be claimed now.
type reclaimed struct {
	*attach.FromRange
	log *slog.Logger
}

// Take implements attach.Source.
func (r *reclaimed) Take(ctx context.Context) ([]netip.Prefix, error) {
	limited, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	if r.Port != "" {
		r.Allocator.Inherit(limited, r.Port, OwnerID, r.Places)
	}
	had := r.Places[0].Got
	if r.Allocator != nil && r.Allocator.ClaimFor(limited, OwnerID, had, true, true) != nil {
		if _, err := r.FromRange.Take(limited); err != nil && ctx.Err() == nil {
			r.log.Warn(notRestored, "err", fmt.Errorf("claim %s: %w", had, err))
		}
	}
	return r.Dual([]netip.Prefix{r.Places[0].Got}), nil
}

// subnetPool is the pool of the separate networks. The host has an address in each subnet, and all have the same names.
type subnetPool struct{ *ExposureConfig }

func (p subnetPool) asked(m *membership, net networks.Network, req api.ExposeRequest) addition {
	all := p.saved(m, net)[0]
	return addition{all.source, slices.Concat(all.names, req.Names), func(s *state, got []netip.Prefix) {
		all.edit(s, got)
		s.Withdrawn = nil
		s.Exposed = true
		s.bind(req.Names, everywhere)
	}}
}

func (p subnetPool) saved(m *membership, net networks.Network) []addition {
	source := &perSubnet{cfg: p.ExposureConfig, net: net, held: m.held(), checked: m.joined}
	source.FromSubnets = attach.FromSubnets{Subnets: p.Subnets, Had: m.Places.Addresses(), Wait: exposeTimeout}
	return []addition{{source, m.namesAt(everywhere), func(s *state, got []netip.Prefix) { s.Places = placesOf(got) }}}
}

func (subnetPool) dual(held []netip.Prefix) []netip.Prefix { return held }

func (p subnetPool) free(ctx context.Context, held []netip.Prefix) error {
	return p.Subnets.Free(ctx, held...)
}

// perSubnet is the source of an address in each subnet of a network. It takes only those that the host lacks: a borrowed address could not
// be taken again while its judge is away.
type perSubnet struct {
	attach.FromSubnets
	cfg     *ExposureConfig
	net     networks.Network
	held    []netip.Prefix
	checked bool // held is from this run
}

// Take implements attach.Source.
func (s *perSubnet) Take(ctx context.Context) (all []netip.Prefix, _ error) {
	switch {
	case s.net.Swarm():
		return nil, api.Invalid(fmt.Sprintf(
			"Swarm assigns the addresses of the network %s, so this host cannot have one; publish a port of the service", s.net.Name))
	case s.cfg.Subnets == nil:
		return nil, api.Invalid("this host allocates no addresses, so it cannot join the network " + s.net.Name)
	case !s.checked && len(s.held) > 0:
		holders := s.cfg.Subnets.Holders(ctx, s.held)
		s.held = slices.DeleteFunc(s.held, func(p netip.Prefix) bool { return holders[p] == "" || len(s.cfg.PortsAt(p.Addr())) > 0 })
	}
	s.Wants = nil
	for _, subnet := range s.net.Subnets() {
		if !runtime.InSubnet(s.held, subnet.Prefix).IsValid() {
			s.Wants = append(s.Wants, attach.Want{Subnet: subnet.Prefix, Part: subnet.Range})
		}
	}
	taken, err := s.FromSubnets.Take(ctx)
	if err != nil {
		return nil, err
	}
	holders := map[netip.Prefix]string{}
	for _, subnet := range s.net.Prefixes() {
		p := runtime.InSubnet(slices.Concat(s.held, taken), subnet)
		all = append(all, p)
		holders[p] = OwnerID
	}
	attach.NameHolders(ctx, s.cfg.Allocator, s.cfg.Subnets, holders)
	return all, nil
}

func placesOf(addresses []netip.Prefix) (places inventory.Places) {
	for _, p := range addresses {
		places = append(places, inventory.Place{Got: p})
	}
	return places
}
