package drivers

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime/networks"
)

// source is the attach.Source for a plugin's request.
type source struct {
	attach.FromSubnets
	network networks.Network
	asked   []netip.Addr
	dual    func([]netip.Prefix) []netip.Prefix
}

// source asks for the requested addresses, and for at least one in each subnet of the network.
func (e *Endpoints) source(req api.EndpointRequest, network networks.Network) (attach.Source, error) {
	if !e.Default.IsValid() || len(network.Subnets()) == 0 {
		return nil, api.Invalid(api.NoAllocation)
	}
	from := attach.FromSubnets{Subnets: e.Subnets, Had: e.Records.Had(ownerIDOf(req.Container)), Wait: req.Wait}
	for _, s := range network.Subnets() {
		part := s.Range
		if req.Range.IsValid() && req.Range.Addr().Is4() == s.Prefix.Addr().Is4() {
			part = req.Range
		}
		if part.IsValid() && !s.Prefix.Contains(part.Addr()) {
			return nil, api.Invalid(fmt.Sprintf("%s is not within %s, the subnet of the network %s", part, s.Prefix, network.Name))
		}
		mine := slices.DeleteFunc(slices.Clone(req.Addresses), func(a netip.Addr) bool { return !s.Prefix.Contains(a) })
		if len(mine) == 0 {
			mine = []netip.Addr{{}}
		}
		for _, a := range mine {
			from.Wants = append(from.Wants, attach.Want{Subnet: s.Prefix, Part: part, Addr: a})
		}
	}
	return &source{FromSubnets: from, network: network, asked: req.Addresses, dual: e.Dual}, nil
}

func (s *source) Take(ctx context.Context) ([]netip.Prefix, error) {
	all, err := s.FromSubnets.Take(ctx)
	if err != nil {
		return nil, userError(err)
	}
	if s.network.Segment == 0 {
		all = s.dual(all)
	}
	for _, want := range s.asked { // 'podman network reload' also asks for the IPv6 address that came with the IPv4 one
		if !slices.Contains(ports.Addrs(all), want) {
			return nil, api.Invalid(fmt.Sprintf("the address %s is outside the network %s, which has %s", want, s.network.Name, s.network.Subnets()[0].Prefix))
		}
	}
	return all, nil
}

// userError gives an allocation error its kind: unavailable if no address is free yet, and a conflict if the user must act.
func userError(err error) error {
	if _, ok := errors.AsType[*api.Error](err); ok || errors.Is(err, context.Canceled) {
		return err
	}
	kind := api.KindConflict
	if errors.Is(err, context.DeadlineExceeded) {
		kind = api.KindUnavailable
	}
	return &api.Error{Kind: kind, Text: err.Error()}
}
