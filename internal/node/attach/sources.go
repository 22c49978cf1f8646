package attach

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/ipam"
)

// A Source takes the addresses for one Request. It is the second step.
type Source interface {
	// Take returns the addresses for the interface. It may hold some after an error.
	Take(context.Context) ([]netip.Prefix, error)
	// Keep passes the addresses on to the interface, which is recorded by now.
	Keep()
	// Free releases the addresses that the owner did not have before Take. Take may then be called again.
	Free(context.Context) error
}

// noSource is the Source of a request whose addresses are given.
type noSource struct{}

func (noSource) Take(context.Context) ([]netip.Prefix, error) { return nil, nil }
func (noSource) Keep()                                        {}
func (noSource) Free(context.Context) error                   { return nil }

// FromRange takes addresses of the default network in the name of their owner. Take fills the Places.
type FromRange struct {
	Allocator *addresses.Allocator // nil if addresses are not allocated
	Owner     string
	Port      string // addresses that are on this interface without a record pass to the owner; may be ""
	Places    inventory.Places
	Dual      func([]netip.Prefix) []netip.Prefix // adds the IPv6 addresses

	fresh []netip.Prefix
}

// Take implements Source.
func (s *FromRange) Take(ctx context.Context) (_ []netip.Prefix, err error) {
	if s.Port != "" {
		s.Allocator.Inherit(ctx, s.Port, s.Owner, s.Places)
	}
	s.fresh, err = s.Allocator.Fill(ctx, s.Owner, s.Places)
	return s.Dual(s.Places.Addresses()), err
}

// Keep implements Source.
func (s *FromRange) Keep() {}

// Free implements Source.
func (s *FromRange) Free(ctx context.Context) error {
	s.Allocator.GiveBack(ctx, s.Owner, s.fresh)
	s.fresh = nil
	return nil
}

// Subnets allocates the addresses of networks; see addresses.Subnets.
type Subnets interface {
	Take(ctx context.Context, d ports.Driver, subnet, part netip.Prefix, want netip.Addr) (netip.Prefix, error)
	TakeAgain(ctx context.Context, d ports.Driver, subnet, part netip.Prefix, had []netip.Prefix) (netip.Prefix, error)
	Unpin(list ...netip.Prefix)
	Free(ctx context.Context, list ...netip.Prefix) error
}

// A Want asks for one address of a subnet.
type Want struct {
	Subnet netip.Prefix
	Part   netip.Prefix // of the subnet; invalid for all of it
	Addr   netip.Addr   // invalid for any
}

// FromSubnets takes addresses of a network. They stay allocated while a driver's port or one of the host's interfaces has them.
type FromSubnets struct {
	Subnets Subnets
	Wants   []Want
	Had     []netip.Prefix // are preferred
	Wait    time.Duration  // for other hosts; 0 sets no limit

	Taken []netip.Prefix // and pinned
}

// Take implements Source.
func (s *FromSubnets) Take(ctx context.Context) ([]netip.Prefix, error) {
	if s.Wait > 0 {
		limited, cancel := context.WithTimeout(ctx, s.Wait)
		defer cancel()
		ctx = limited
	}
	for _, w := range s.Wants {
		got, err := s.take(ctx, w)
		if err != nil {
			return nil, err
		}
		s.Taken = append(s.Taken, got)
	}
	return slices.Clone(s.Taken), nil
}

func (s *FromSubnets) take(ctx context.Context, w Want) (netip.Prefix, error) {
	if w.Addr.IsValid() {
		return s.Subnets.Take(ctx, ports.Plugin, w.Subnet, w.Part, w.Addr)
	}
	return s.Subnets.TakeAgain(ctx, ports.Plugin, w.Subnet, w.Part, s.Had)
}

// Keep implements Source.
func (s *FromSubnets) Keep() { s.Subnets.Unpin(s.Taken...) }

// Free implements Source.
func (s *FromSubnets) Free(ctx context.Context) error {
	taken := s.Taken
	s.Taken = nil
	s.Subnets.Unpin(taken...)
	return s.Subnets.Free(ctx, taken...)
}

// NameHolders passes the display names for addresses of networks to the allocator, which does not save them.
func NameHolders(ctx context.Context, to *addresses.Allocator, of *addresses.Subnets, names map[netip.Prefix]string) {
	if of == nil || to == nil || len(names) == 0 {
		return
	}
	for p, holder := range of.Holders(ctx, slices.Collect(maps.Keys(names))) {
		_ = to.Send(ctx, ipam.Describe{OwnerID: holder, Name: names[p]}) // fails only when ctx ends
	}
}
