package addresses

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"weave.example/weave/internal/node/addresses/subnetstest"
	"weave.example/weave/internal/node/wiring/ports"
)

var span = subnetstest.Range

// open returns the Subnets of a host without ports.
func open(a Addresses) *Subnets {
	return &Subnets{
		Range: span, Addresses: a, Reserved: func(netip.Addr) bool { return false }, Endpoints: func() []ports.Port { return nil },
		Log: slog.New(slog.DiscardHandler),
	}
}

// interrupted is an allocator that calls after between granting an address and answering.
type interrupted struct {
	Addresses
	after func()
}

func (i interrupted) AllocateFor(ctx context.Context, ownerID string, subnet netip.Prefix, container bool) (netip.Prefix, error) {
	defer i.after()
	return i.Addresses.AllocateFor(ctx, ownerID, subnet, container)
}

func (i interrupted) ClaimFor(ctx context.Context, ownerID string, p netip.Prefix, force, container bool) error {
	defer i.after()
	return i.Addresses.ClaimFor(ctx, ownerID, p, force, container)
}

// No address has two owners and none is lost, whenever and however often addresses are released.
func TestReleasesInAnyOrder(t *testing.T) {
	allocator, _ := subnetstest.Rings()
	ctx, s, wired := t.Context(), open(allocator), map[int]ports.Port{}
	s.Endpoints = func() []ports.Port { return slices.Collect(maps.Values(wired)) }
	rapid.Check(t, func(t *rapid.T) {
		subnet := netip.MustParsePrefix(rapid.SampledFrom([]string{"10.32.0.0/17", "10.48.0.0/20"}).Draw(t, "subnet"))
		var given, taken, offered []netip.Prefix // at any time; to plugins, and to dockerd, which have no port yet
		must := func(err error) {
			if err != nil {
				t.Fatal(err)
			}
		}
		pop := func(list *[]netip.Prefix) netip.Prefix {
			if len(*list) == 0 {
				t.Skip()
			}
			i := rapid.IntRange(0, len(*list)-1).Draw(t, "which")
			defer func() { *list = slices.Delete(*list, i, i+1) }()
			return (*list)[i]
		}
		release := func() {
			if len(given) == 0 {
				return
			}
			switch p := rapid.SampledFrom(given).Draw(t, "address"); rapid.IntRange(0, 3).Draw(t, "release") {
			case 0:
				must(s.Free(ctx, p))
			case 1:
				must(s.Release(ctx, p))
			case 2:
				must(s.FreeUnused(ctx))
			case 3:
				s.repin(p, true, time.Unix(1, 0)) // dockerd's offer has expired
			}
		}
		s.Addresses = interrupted{allocator, release}
		made := 0
		join := func(p netip.Prefix) {
			made++
			wired[made] = ports.Port{Endpoint: ports.Endpoint{Addresses: []netip.Prefix{p}}}
			s.Unpin(p)
		}
		t.Repeat(map[string]func(*rapid.T){
			"release": func(*rapid.T) { release() },
			"take": func(*rapid.T) {
				p, err := s.Take(ctx, ports.Plugin, subnet, subnet, netip.Addr{})
				must(err)
				given, taken = append(given, p), append(taken, p)
			},
			"join": func(*rapid.T) { join(pop(&taken)) },
			"request": func(*rapid.T) {
				p, err := s.Offer(ctx, subnet, subnet, netip.Addr{}, nil)
				must(err)
				given, offered = append(given, p), append(offered, p)
			},
			"create": func(*rapid.T) { // fails if the address was released and given out again
				if p := pop(&offered); s.Accept(ctx, []netip.Prefix{p}, Offered) == nil {
					join(p)
				}
			},
			"end": func(t *rapid.T) {
				if len(wired) == 0 {
					t.Skip()
				}
				delete(wired, rapid.SampledFrom(slices.Sorted(maps.Keys(wired))).Draw(t, "port"))
			},
			"": func(t *rapid.T) {
				owned := slices.Clone(taken)
				for _, p := range wired {
					owned = append(owned, p.Endpoint.Addresses...)
				}
				held, err := s.held(ctx)
				must(err)
				for _, p := range owned {
					if held[s.key(p)].OwnerID == "" {
						t.Fatalf("%s is free, or has two owners, of %v", p, owned)
					}
					delete(held, s.key(p))
				}
			},
		})
		clear(wired)
		s.Unpin(taken...)
		for _, p := range given {
			must(s.Release(ctx, p))
		}
		if held, err := s.held(ctx); err != nil || len(held)+len(s.pins) > 0 {
			t.Fatalf("left: %v and %v, %v", held, s.pins, err)
		}
	})
}

// An address that has its second ticket is not given out again when the first one is free.
func TestSecondTicket(t *testing.T) {
	one, _ := subnetstest.Rings()
	ctx, s := t.Context(), open(one)
	subnet, a := netip.MustParsePrefix("172.18.0.0/24"), netip.MustParseAddr("172.18.0.2")
	first := tickets{subnet, span}.of(a)
	if err := s.Addresses.ClaimFor(ctx, "other", netip.PrefixFrom(first, span.Bits()), false, false); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Take(ctx, ports.Plugin, subnet, subnet, a); err != nil {
		t.Fatal(err)
	}
	if err := s.Addresses.Free(ctx, "other", first); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Take(ctx, ports.Plugin, subnet, subnet, a); err == nil {
		t.Errorf("%s was given out twice", a)
	}
}

// dockerd does not get an address that it was offered before another host got it.
func TestRevokedOffer(t *testing.T) {
	for _, text := range []string{"10.32.0.5/17", "172.18.0.2/24", "fd00::5/120"} {
		one, two := subnetstest.Rings()
		ctx := t.Context()
		p := netip.MustParsePrefix(text)
		first := tickets{p.Masked(), span}.of(p.Addr())
		if self, _ := two.Owner(first); self { // a Ring lists only the holdings in its own half
			one, two = two, one
		}
		s := open(one)
		if _, err := s.Offer(ctx, p.Masked(), netip.Prefix{}, p.Addr(), nil); err != nil {
			t.Fatal(err)
		}
		if err := s.Revoke(ctx, p); err != nil {
			t.Fatal(err)
		}
		if _, err := open(two).Take(ctx, ports.Plugin, p.Masked(), netip.Prefix{}, p.Addr()); err != nil {
			t.Fatalf("the other host does not get %s: %v", p, err)
		}
		if err := s.Accept(ctx, []netip.Prefix{p}, Offered); !errors.Is(err, ErrInUse) {
			t.Errorf("Accept(%s) = %v, want it in use", p, err)
		}
	}
}

// A request that the daemon's stop ends does not blame other hosts.
func TestTakeDuringStop(t *testing.T) {
	allocator, _ := subnetstest.Rings()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := open(allocator).Offer(ctx, span, netip.Prefix{}, span.Addr().Next(), nil)
	if err == nil || !strings.HasSuffix(err.Error(), "try again once weave runs") {
		t.Errorf("the error is %v", err)
	}
}

// The address of a stopped container is the last to be chosen, in both IP versions.
func TestKeptComesLast(t *testing.T) {
	for text, usable := range map[string]int{"172.18.0.9/28": 14, "fd00::9/124": 15} {
		allocator, _ := subnetstest.Rings()
		kept := netip.MustParsePrefix(text)
		s := open(allocator)
		s.Kept = func() map[netip.Addr]bool { return map[netip.Addr]bool{kept.Addr(): true} }
		for left := usable; left > 0; left-- {
			got, err := s.Take(t.Context(), ports.Plugin, kept.Masked(), netip.Prefix{}, netip.Addr{})
			if err != nil || (got == kept) != (left == 1) {
				t.Fatalf("with %d free addresses and %s kept: got %s, %v", left, kept, got, err)
			}
		}
	}
}
