package enginenets

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/runtime"
)

// borrower is the second host's allocator. It records the single tickets that it acquires from the first.
type borrower struct {
	ringOf
	got    map[netip.Addr]bool
	asks   int
	cutOff bool
}

func borrowing(h host) *borrower {
	b := &borrower{ringOf: h.cfg.Subnets.Addresses.(ringOf), got: map[netip.Addr]bool{}}
	h.cfg.Subnets.Addresses = b
	return b
}

func (b *borrower) Owner(a netip.Addr) (self, away bool) {
	self = b.has(a) || b.got[a]
	return self, !self && b.cutOff
}

func (b *borrower) Acquire(_ context.Context, p netip.Prefix) error {
	b.asks++
	b.got[p.Addr()] = true
	return nil
}

// The host on which Docker chooses addresses acquires the lowest ones, once, and keeps them from the default network.
func TestStockForDocker(t *testing.T) {
	_, two := hosts(t)
	b, s := borrowing(two), two.cfg.Subnets
	made := two.create(t, "shop", "default", "")
	restock := func() error { return s.restock(t.Context(), two.cfg.Catalogue.List()) }
	if b.cutOff = true; restock() == nil || b.asks > 0 {
		t.Errorf("%d requests to an unreachable host", b.asks)
	}
	if b.cutOff = false; restock() != nil || b.asks != lowStock {
		t.Fatalf("%d requests", b.asks)
	}
	second, last := netip.MustParsePrefix("172.18.0.2/16"), map[netip.Addr]bool{}
	if s.AddStocked(last); !s.OwnsTicket(second) || !last[tickets{second.Masked(), span}.of(second.Addr())] {
		t.Errorf("%s is not kept for Docker", second)
	}
	b.cutOff = true
	if two.sync(t); two.docker.network("shop").ID != made.ID {
		t.Error("the network was recreated")
	}
	clear(b.got) // another host has claimed them
	if b.cutOff = false; restock() != nil || b.asks != lowStock {
		t.Errorf("%d requests after the second round", b.asks)
	}
}

// A network without containers gets weave's allocator if Docker's would choose the addresses of an unreachable host.
func TestTakeOver(t *testing.T) {
	_, two := hosts(t)
	b := borrowing(two)
	made := two.create(t, "shop", "default", "")
	k := two.known[made.ID]
	k.Chosen = true
	two.known[made.ID] = k
	b.cutOff, two.docker.idle = true, made.ID
	if two.sync(t); two.docker.network("shop").ID != made.ID {
		t.Fatal("a network with a stopped container was recreated")
	}
	two.docker.idle = ""
	two.sync(t)
	now := two.docker.network("shop")
	if now.IPAM != "weavemesh" || !sameSubnets(now, made) || !two.known[now.ID].Chosen || len(two.cfg.Catalogue.List()) != 1 {
		t.Errorf("%+v became %+v, %+v", made, now, two.known[now.ID])
	}
}

func TestLowOf(t *testing.T) {
	p, a := netip.MustParsePrefix, netip.MustParseAddr
	for want, s := range map[string]runtime.NetworkSubnet{
		"32 10.9.0.2/16 10.9.0.34/16": {Prefix: p("10.9.0.0/16"), Gateway: a("10.9.0.1")},
		"4 10.9.0.1/29 10.9.0.5/29":   {Prefix: p("10.9.0.0/29")},
		"8 10.9.7.0/16 10.9.7.7/16":   {Prefix: p("10.9.0.0/16"), Range: p("10.9.7.0/28")},
		"32 fd00::2/64 fd00::21/64":   {Prefix: p("fd00::/64"), Gateway: a("fd00::1")},
	} {
		list := lowOf(runtime.Network{Subnets: []runtime.NetworkSubnet{s}, Reserved: map[string]netip.Addr{"printer": a("10.9.0.3")}})
		if got := fmt.Sprint(len(list), list[0], list[len(list)-1]); got != want {
			t.Errorf("%v: %s, want %s", s, got, want)
		}
	}
}

// slow is an allocator that answers claims after ten seconds.
type slow struct {
	ringOf
	waitsFor []string
}

func (s slow) Waiting() []string { return s.waitsFor }

func (s slow) ClaimFor(ctx context.Context, ownerID string, p netip.Prefix, assume, container bool) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(10 * time.Second):
		return s.ringOf.ClaimFor(ctx, ownerID, p, assume, container)
	}
}

// dockerd waits for a busy allocator, and a container gets its earlier address from it. Only the wait for other hosts is short.
func TestBusyAllocator(t *testing.T) {
	one, _ := hosts(t)
	s, had := one.cfg.Subnets, netip.MustParsePrefix("10.32.0.7/17")
	s.Starting = func(netip.Prefix) []netip.Prefix { return []netip.Prefix{had} }
	mine := s.Addresses.(ringOf)
	synctest.Test(t, func(t *testing.T) {
		s.Addresses = slow{mine, nil}
		if got, err := one.RequestAddress(t.Context(), pool{common, common}.String(), netip.Addr{}); got != had || err != nil {
			t.Errorf("%v, %v", got, err)
		}
		s.Addresses = slow{mine, []string{"its owner is not reachable"}}
		began := time.Now()
		if _, err := one.RequestAddress(t.Context(), pool{common, common}.String(), had.Addr().Next()); err == nil || time.Since(began) != takeTimeout {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}
