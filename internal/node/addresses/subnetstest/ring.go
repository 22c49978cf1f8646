// Package subnetstest stands in for the allocators of two hosts.
package subnetstest

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"

	"weave.example/weave/internal/api"
	"weave.example/weave/ipam"
)

// Range is the range of a Ring.
var Range = netip.MustParsePrefix("10.32.0.0/16")

// A Ring implements addresses.Addresses for one of two hosts.
type Ring struct {
	mu    *sync.Mutex
	held  map[netip.Addr]ipam.Holding
	upper bool
}

// Rings returns the allocators of a host that owns the lower half of Range, and of one that owns the upper half.
func Rings() (one, two Ring) {
	one = Ring{mu: new(sync.Mutex), held: map[netip.Addr]ipam.Holding{}}
	return one, Ring{one.mu, one.held, true}
}

func (r Ring) has(a netip.Addr) bool { return a.As4()[2] >= 128 == r.upper }

func (r Ring) AllocateFor(ctx context.Context, ownerID string, subnet netip.Prefix, container bool) (netip.Prefix, error) {
	for a := subnet.Addr().Next(); subnet.Contains(a); a = a.Next() {
		p := netip.PrefixFrom(a, subnet.Bits())
		if r.has(a) && r.ClaimFor(ctx, ownerID, p, false, container) == nil {
			return p, nil
		}
	}
	return netip.Prefix{}, errors.New("no more")
}

func (r Ring) ClaimFor(ctx context.Context, ownerID string, p netip.Prefix, _, _ bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if h, taken := r.held[p.Addr()]; taken {
		return &api.TakenError{Text: "already owned by " + h.OwnerID, User: h.OwnerID}
	}
	r.held[p.Addr()] = ipam.Holding{OwnerID: ownerID, CIDR: p}
	return ctx.Err()
}

func (r Ring) ClaimSpare(ctx context.Context, ownerID string, p netip.Prefix) error {
	return r.ClaimFor(ctx, ownerID, p, false, false)
}

func (r Ring) Free(_ context.Context, ownerID string, a netip.Addr) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.held[a].OwnerID != ownerID {
		return fmt.Errorf("%s has not %s", ownerID, a)
	}
	delete(r.held, a)
	return nil
}

func (r Ring) Holdings(context.Context) (out []ipam.Holding, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for a, h := range r.held {
		if r.has(a) {
			out = append(out, h)
		}
	}
	return out, nil
}

func (r Ring) Owner(a netip.Addr) (self, away bool) { return r.has(a), false }

func (Ring) View() *ipam.View { return &ipam.View{} }

func (Ring) RefreshKept(context.Context) {}

func (Ring) Prime(context.Context) error { return nil }

func (Ring) Stock(context.Context, netip.Addr, []netip.Prefix) error { return nil }

func (Ring) Waiting() []string { return nil }

func (Ring) Acquire(context.Context, netip.Prefix) error { return nil }

// A Borrower is a Ring that records the single tickets that it acquires from the other host.
type Borrower struct {
	Ring
	Got    map[netip.Addr]bool
	Asks   int
	CutOff bool // the other host is not reachable
}

func (b *Borrower) Owner(a netip.Addr) (self, away bool) {
	self = b.has(a) || b.Got[a]
	return self, !self && b.CutOff
}

func (b *Borrower) Stock(_ context.Context, first netip.Addr, _ []netip.Prefix) error {
	b.Asks++
	b.Got[first] = true
	return nil
}
