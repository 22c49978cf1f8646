package addresses

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/ipam"
)

// The methods below accept a nil Allocator, which means that allocation is off. Chosen addresses are then granted without any check.

// Fill gets an address for each place. It returns the addresses that the holder did not have before.
func (l *Allocator) Fill(ctx context.Context, ownerID string, places inventory.Places) (fresh []netip.Prefix, err error) {
	var had []netip.Prefix
	if l != nil {
		if had, err = l.Lookup(ctx, ownerID, netip.Prefix{}); err != nil {
			return nil, err
		}
	}
	for i := range places {
		got, err := l.FillOne(ctx, ownerID, places[i])
		if err != nil {
			return fresh, err
		}
		places[i].Got = got
		if !slices.ContainsFunc(had, func(h netip.Prefix) bool { return h.Addr() == got.Addr() }) {
			fresh = append(fresh, got)
		}
	}
	return fresh, nil
}

// FillOne gets the address for one place. It prefers the address that the place had before.
func (l *Allocator) FillOne(ctx context.Context, ownerID string, p inventory.Place) (netip.Prefix, error) {
	switch {
	case l == nil && p.Got.IsValid():
		return p.Got, nil
	case p.Got.IsValid():
		return l.claimAgain(ctx, ownerID, p)
	case l == nil && p.Allocate:
		return netip.Prefix{}, api.Invalid(api.NoAllocation)
	case l == nil:
		return p.Prefix, nil
	case p.Allocate:
		return l.AllocateFor(ctx, ownerID, p.Prefix, true)
	}
	return p.Prefix, l.claimChosen(ctx, ownerID, p.Prefix)
}

// claimChosen claims an address that the user chose. If the address is taken, it releases vanished namespaces and retries.
func (l *Allocator) claimChosen(ctx context.Context, ownerID string, p netip.Prefix) error {
	holder, err := l.claim(ctx, ipam.Claim{OwnerID: ownerID, CIDR: p, Container: true})
	if holder == "" {
		return err
	}
	if !slices.ContainsFunc(l.onTaken, func(reap func(context.Context) bool) bool { return reap(ctx) }) {
		return err
	}
	return l.ClaimFor(ctx, ownerID, p, false, true)
}

// claimAgain claims a container's previous address. If that was allocated and has been taken since, it allocates another.
func (l *Allocator) claimAgain(ctx context.Context, ownerID string, p inventory.Place) (netip.Prefix, error) {
	err := l.claimChosen(ctx, ownerID, p.Got)
	if err == nil || !p.Allocate || ctx.Err() != nil {
		return p.Got, err
	}
	if kind := api.KindOf(err); kind == api.KindFailed || kind == api.KindUnavailable {
		return p.Got, err
	}
	l.log.Info("a container's previous address is no longer free; it gets another", "address", p.Got, "owner", ownerID, "why", err)
	return l.AllocateFor(ctx, ownerID, p.Prefix, true)
}

// GiveBack frees addresses, for example after a failed attach.
func (l *Allocator) GiveBack(ctx context.Context, ownerID string, list []netip.Prefix) {
	if l == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	for _, p := range list {
		if err := l.Free(ctx, ownerID, p.Addr()); err != nil {
			l.log.Debug("cannot release an address", "address", p, "owner", ownerID, "err", err)
		}
	}
}

// Held resolves specs to addresses: a chosen address stands for itself, and a subnet for the holder's addresses in it.
func (l *Allocator) Held(ctx context.Context, ownerID string, specs []api.AddressSpec) ([]netip.Prefix, error) {
	var list []netip.Prefix
	for _, s := range specs {
		switch {
		case !s.Allocate:
			list = append(list, s.Prefix)
		case l == nil:
			return nil, api.Invalid(api.NoAllocation)
		default:
			subnet := s.Prefix
			if !subnet.IsValid() {
				subnet = l.Cfg.DefaultSubnet
			}
			held, err := l.Lookup(ctx, ownerID, subnet)
			if err != nil {
				return nil, err
			}
			list = append(list, held...)
		}
	}
	return list, nil
}

// Release frees all of a holder's addresses. If again is set, they are kept for a while in case the container restarts.
func (l *Allocator) Release(ctx context.Context, ownerID string, again bool) error {
	if l == nil {
		return nil
	}
	if again {
		return l.Send(ctx, ipam.Died{OwnerID: ownerID})
	}
	return l.Send(ctx, ipam.Gone{OwnerID: ownerID})
}
