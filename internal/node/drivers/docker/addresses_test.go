package docker

import (
	"context"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/node/addresses/subnetstest"
)

func borrowing(h host) *subnetstest.Borrower {
	b := &subnetstest.Borrower{Ring: h.cfg.Subnets.Addresses.(subnetstest.Ring), Got: map[netip.Addr]bool{}}
	h.cfg.Subnets.Addresses = b
	return b
}

// A network keeps Docker's allocator once this host has the addresses that it takes first.
func TestStockForDocker(t *testing.T) {
	_, two := hosts(t)
	b := borrowing(two)
	made := two.create(t, "shop", "default", "")
	two.cfg.Subnets.AddStocked(b.Got)
	b.CutOff = true
	if two.sync(t); len(b.Got) == 0 || two.docker.network("shop").ID != made.ID {
		t.Errorf("the network was recreated, with %d tickets", len(b.Got))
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
	b.CutOff, two.docker.idle = true, made.ID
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

// Docker's allocator frees the subnet of a network that is recreated. It is set aside first, also if the same sync has published it.
func TestTakeOverKeepsSubnet(t *testing.T) {
	_, two := hosts(t)
	borrowing(two).CutOff = true
	var kept bool
	two.Nets.cfg.SetAside = func(list []netip.Prefix) error {
		n := two.docker.network("shop")
		kept = kept || n.IPAM == "default" && slices.Contains(list, n.Subnets[0].Prefix)
		return nil
	}
	if now := two.create(t, "shop", "default", ""); now.IPAM != "weavemesh" || !kept {
		t.Errorf("the network has the allocator %s; set aside before its removal: %v", now.IPAM, kept)
	}
}

// slow is an allocator that answers claims after ten seconds.
type slow struct {
	subnetstest.Ring
	waitsFor []string
}

func (s slow) Waiting() []string { return s.waitsFor }

func (s slow) ClaimFor(ctx context.Context, ownerID string, p netip.Prefix, assume, container bool) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(10 * time.Second):
		return s.Ring.ClaimFor(ctx, ownerID, p, assume, container)
	}
}

// dockerd waits for a busy allocator, and a container gets its earlier address from it. Only the wait for other hosts is short.
func TestBusyAllocator(t *testing.T) {
	one, _ := hosts(t)
	s, had := one.cfg.Subnets, netip.MustParsePrefix("10.32.0.7/17")
	one.Wiring = wires{had: []netip.Prefix{had}}
	mine := s.Addresses.(subnetstest.Ring)
	synctest.Test(t, func(t *testing.T) {
		s.Addresses = slow{mine, nil}
		if got, err := one.RequestAddress(t.Context(), pool{standard, standard}.String(), netip.Addr{}); got != had || err != nil {
			t.Errorf("%v, %v", got, err)
		}
		s.Addresses = slow{mine, []string{"its owner is not reachable"}}
		began := time.Now()
		if _, err := one.RequestAddress(t.Context(), pool{standard, standard}.String(), had.Addr().Next()); err == nil || time.Since(began) != 4*time.Second {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}
