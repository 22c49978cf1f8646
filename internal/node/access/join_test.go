package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/stack/policy"
)

var errRefused = errors.New("refused")

// A rig is a host with a real store, allocator and name server. It plays the stack and the policy, and can make each step fail.
type rig struct {
	wiring.Stack
	*Exposure
	t        *testing.T
	base     ExposureConfig
	links    map[uint16]wiring.HostInterface
	failing  string // a step
	admitted []netip.Addr
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openStore(t *testing.T) *store.Store {
	st, err := store.Open(filepath.Join(t.TempDir(), "weave.db"))
	must(t, err)
	t.Cleanup(func() { st.Close() })
	return st
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, links: map[uint16]wiring.HostInterface{}}
	quiet := slog.New(slog.DiscardHandler)
	cfg, err := config.ParseAddressFlags(config.AddressFlags{Range: config.DefaultRange})
	must(t, err)
	alone := &cluster.Mesh{In: make(chan peer.Input, 256)}
	alone.View.Store(&peer.View{})
	others := openStore(t)
	r.base = ExposureConfig{
		Addresses: cfg, Store: openStore(t), Stack: r, Log: quiet,
		Allocator: addresses.OpenAllocator(cfg, ipam.Config{Name: peer.Name{2, 1}}, others, alone, quiet),
		Catalogue: listed{all: networks.List{
			{Name: "shop", Segment: 7, Subnet: netip.MustParsePrefix("10.9.1.0/24")},
			{Name: "full", Segment: 8, Subnet: netip.MustParsePrefix("10.9.2.0/30")},
		}},
		PortsAt: func(netip.Addr) []ports.Port { return nil },
	}
	r.base.Subnets = &addresses.Subnets{
		Range: cfg.Range, Addresses: r.base.Allocator, Reserved: netip.MustParsePrefix("10.9.2.0/30").Contains, Log: quiet,
		Endpoints: func() []ports.Port { return []ports.Port{{Endpoint: ports.Endpoint{Addresses: r.recorded()}}} },
	}
	r.base.Names, err = names.OpenServer(t.Context(), names.ServerConfig{
		Name: peer.Name{2, 1}, Store: others, Mesh: alone, Log: quiet,
		Cfg: config.NameConfig{Domain: "weave.local", Listen: netip.MustParseAddrPort("127.0.0.1:0")},
	})
	must(t, err)
	var loops errgroup.Group
	loops.Go(func() error { return r.base.Allocator.Run(t.Context()) })
	loops.Go(func() error { return r.base.Names.Run(t.Context()) })
	t.Cleanup(func() { must(t, loops.Wait()) })
	must(t, r.base.Allocator.Prime(t.Context()))
	r.restart()
	r.Restore(t.Context())
	return r
}

// restart opens a new Exposure on the saved state.
func (r *rig) restart() {
	c := &r.base
	c.Records = inventory.OpenRecords(c.Store)
	c.Sequence = &attach.Sequence{Roster: &policies.Roster{Records: c.Records, Names: c.Names}, Policy: r, Names: r}
	r.Exposure = openExposure(*c, recall(c.Store, r, c.Records, c.Log))
}

func (r *rig) recorded() (all []netip.Prefix) {
	for _, i := range r.base.Records.Host() {
		all = append(all, i.Addresses...)
	}
	return all
}

func (r *rig) fail(step string) error {
	if r.failing == step {
		return errRefused
	}
	return nil
}

func (*rig) CheckLabels(context.Context, map[string]string) error { return nil }

func (r *rig) Admit(_ context.Context, e policy.Endpoint, _ runtime.Attachment) (func(), error) {
	if err := r.fail("admit"); err != nil {
		return nil, err
	}
	r.admitted = e.Addrs
	return func() { r.admitted = nil }, nil
}

func (r *rig) Register(ctx context.Context, owner string, _ *runtime.Container, list []string, at []netip.Prefix) error {
	if err := r.fail("name"); err != nil {
		return err
	}
	return r.base.Names.Register(ctx, owner, r.base.Names.Qualify(list), at)
}

func (r *rig) Link(segment uint16) wiring.HostLink {
	return wiring.HostLink{MAC: runtime.MAC{2, 1}, Addresses: r.links[segment].Prefixes()}
}

// Set fails after it has set the addresses, like a kernel that refuses the rules.
func (r *rig) Set(i wiring.HostInterface) ([]string, error) {
	had := r.Link(i.Segment).Addresses
	for _, p := range runtime.Remove(i.Prefixes(), had) {
		if !slices.Contains(r.admitted, p.Addr()) {
			r.t.Errorf("%s is wired without admission", p)
		}
	}
	if unknown := runtime.Remove(runtime.Add(had, i.Prefixes()), r.recorded()); len(unknown) > 0 {
		r.t.Errorf("the records lack %s, which may carry traffic", unknown)
	}
	if left := runtime.Remove(had, runtime.Add(i.Had, i.Prefixes())); len(left) > 0 {
		r.t.Errorf("%s would stay on the interface", left)
	}
	i.Had = nil
	r.links[i.Segment] = i
	if len(i.Addresses) == 0 {
		delete(r.links, i.Segment)
	}
	return nil, r.fail("wire")
}

func (r *rig) stored() string {
	all := ""
	for _, one := range r.base.Store.List(membershipPrefix) {
		all += one.Key + string(one.Value)
	}
	return strings.ReplaceAll(all, "[]", "null") // both are an empty list
}

// everything describes all that a change could leave behind.
func (r *rig) everything() string {
	holdings, err := r.base.Allocator.Holdings(r.t.Context())
	must(r.t, err)
	var held []string
	for _, h := range holdings {
		held = append(held, h.CIDR.String())
	}
	slices.Sort(held)
	var d api.Description
	r.Describe(r.t.Context(), &d)
	return fmt.Sprintf("stored %s\nrecords %v\nlinks %v\nheld %v\nnames %v\nadmitted %v\nshown %v %v %v",
		r.stored(), r.base.Records.Host(), r.links, held, r.base.Names.Registered(OwnerID), r.admitted, d.Addresses, d.Joined, d.Problems)
}

func (r *rig) expect(want string) {
	r.t.Helper()
	if got := r.everything(); got != want {
		r.t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func (r *rig) grant(req api.ExposeRequest) {
	r.t.Helper()
	_, err := r.Expose(r.t.Context(), req)
	must(r.t, err)
}

func inSubnet(text string) api.AddressSpec {
	return api.AddressSpec{Allocate: true, Prefix: netip.MustParsePrefix(text)}
}

// forEachNetwork runs a test with a request for the default network, and with one for a separate network.
func forEachNetwork(t *testing.T, name string, test func(t *testing.T, r *rig, network string, req api.ExposeRequest)) {
	for network, req := range map[string]api.ExposeRequest{
		"":     {Names: []string{"old"}, Addresses: []api.AddressSpec{inSubnet("10.33.0.0/24"), inSubnet("10.34.0.0/24")}},
		"shop": {Names: []string{"old"}, Networks: []string{"shop"}},
	} {
		t.Run(name+" in "+cmp.Or(network, networks.Default), func(t *testing.T) { test(t, newRig(t), network, req) })
	}
}

func TestFailedExposeChangesNothing(t *testing.T) {
	for _, step := range []string{"allocate", "admit", "save", "wire", "name", "publish"} {
		for _, past := range []string{"outside", "exposed"} {
			forEachNetwork(t, step+" "+past, func(t *testing.T, r *rig, network string, req api.ExposeRequest) {
				if past == "exposed" {
					r.grant(req)
				}
				before := r.everything()
				req.Names = []string{"old.weave.local", "new"}
				if network == "" {
					req.Addresses = append(req.Addresses, inSubnet("10.35.0.0/24"))
					req.WithoutMasquerade = true
				}
				r.failing = step
				switch {
				case step == "save":
					r.base.Store.Close()
				case step == "allocate" && network == "":
					req.Addresses = append(req.Addresses, inSubnet("192.0.2.0/24")) // outside the range
				case step == "allocate":
					req.Networks = append(req.Networks, "full")
				}
				_, err := r.ExposeFor(t.Context(), req, func() ([]string, error) { return nil, r.fail("publish") })
				if err == nil {
					t.Error("got no error")
				}
				r.expect(before)
			})
		}
	}
}

func TestRepairAndHideNeedNoAdmission(t *testing.T) {
	forEachNetwork(t, "exposed", func(t *testing.T, r *rig, _ string, req api.ExposeRequest) {
		outside := r.everything()
		r.grant(req)
		exposed := r.everything()
		r.failing = "admit"
		r.syncAll(t.Context(), time.Now())
		r.expect(exposed)
		_, err := r.Hide(t.Context(), api.HideRequest{Addresses: req.Addresses, Networks: req.Networks})
		must(t, err)
		r.expect(outside)
	})
}

// The host occupies its segment for the network that has replaced an equal one. Other hosts would take it for a stray otherwise.
func TestHostFollowsReplacedNetwork(t *testing.T) {
	r := newRig(t)
	r.grant(api.ExposeRequest{Networks: []string{"shop"}})
	r.base.Catalogue.List()[0].ID = "successor"
	r.syncAll(t.Context(), time.Now())
	if got := r.base.Records.Host(); len(got) != 1 || got[0].Network != "successor" {
		t.Errorf("got the interfaces %+v, want one in the successor", got)
	}
}

func TestFailedRestoreIsRetried(t *testing.T) {
	for _, step := range []string{"admit", "wire", "name"} {
		for _, after := range []string{"restart", "reboot"} {
			forEachNetwork(t, step+" after a "+after, func(t *testing.T, r *rig, network string, req api.ExposeRequest) {
				r.grant(req)
				exposed := r.everything()
				if after == "reboot" {
					clear(r.links)
					r.base.Names.UnregisterNames(t.Context(), OwnerID, r.recorded())
				}
				lasting := func() string { return fmt.Sprint(r.stored(), r.base.Records.Host(), r.links) }
				want := lasting()
				r.restart()
				if got := lasting(); got != want {
					t.Errorf("before the restore: got %s, want %s", got, want)
				}
				r.failing = step
				r.Restore(t.Context())
				if got := lasting(); got != want {
					t.Errorf("after the restore: got %s, want %s", got, want)
				}
				if got := r.View().In(network).Problem; !strings.HasSuffix(got, errRefused.Error()) {
					t.Errorf("got the problem %q, want one with the cause", got)
				}
				r.failing = ""
				r.syncAll(t.Context(), time.Now().Add(rejoinDelay))
				r.expect(exposed)
			})
		}
	}
}

func TestWithdrawalLastsUntilRenew(t *testing.T) {
	forEachNetwork(t, "exposed", func(t *testing.T, r *rig, network string, req api.ExposeRequest) {
		r.grant(req)
		was := r.View().In(network)
		must(t, r.Withdraw(t.Context(), was.Segment, "of a conflict"))
		r.restart()
		r.Restore(t.Context())
		if got := r.everything(); !strings.Contains(got, "records []\nlinks map[]\nheld []\nnames []") || !strings.Contains(got, "because of a conflict") {
			t.Errorf("want nothing but a problem, got\n%s", got)
		}
		got, err := r.Renew(t.Context(), was.Segment)
		must(t, err)
		now := r.View().In(network)
		if !slices.Contains(now.Addresses, got) || now.Problem != "" || len(r.base.Names.Registered(OwnerID)) != len(was.Addresses) {
			t.Errorf("want %s and all names, got\n%s", got, r.everything())
		}
	})
}

// A change that waits for other hosts delays neither the services nor commands in a network that the host stays in.
func TestUseDoesNotWaitForChanges(t *testing.T) {
	r := newRig(t)
	served := map[string]bool{"shop": true}
	must(t, r.Serve(t.Context(), served))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	must(t, r.locked(ctx, func() error { return errors.Join(r.Serve(ctx, served), r.visit(ctx, "shop")) }))
}

// Requests that wait for an address delay no change that removes or replaces one, and are granted afterwards.
func TestWaitingExposeGivesWay(t *testing.T) {
	forEachNetwork(t, "exposed", func(t *testing.T, r *rig, network string, req api.ExposeRequest) {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		r.grant(req)
		was := r.View().In(network)
		small := api.ExposeRequest{Addresses: []api.AddressSpec{inSubnet("10.36.0.0/30")}}
		var taken []netip.Prefix
		for _, owner := range []string{"one", "two"} {
			got, err := r.base.Allocator.Fill(ctx, owner, inventory.Places{{AddressSpec: small.Addresses[0]}})
			must(t, err)
			taken = got
		}
		var requests errgroup.Group
		for range 3 {
			requests.Go(func() error {
				reply, err := r.Expose(ctx, small)
				if err == nil && !slices.Equal(reply.Addresses, taken) {
					return fmt.Errorf("got %v, want %v", reply.Addresses, taken)
				}
				return err
			})
		}
		for _, change := range []func() error{
			func() error { return r.DropName(ctx, api.HostedName{Owner: OwnerID}) },
			func() error { return r.Withdraw(ctx, was.Segment, "of a conflict") },
			func() error { return errorOf(r.Renew(ctx, was.Segment)) },
			func() error { return errorOf(r.Readdress(ctx, ipam.Holding{})) },
			func() error {
				return errorOf(r.Hide(ctx, api.HideRequest{Addresses: req.Addresses, Networks: req.Networks}))
			},
		} {
			wait.Until(ctx, time.Millisecond, r.isLocked)
			must(t, change())
		}
		r.base.Allocator.GiveBack(ctx, "two", taken)
		must(t, requests.Wait())
		want := r.base.Addresses.Dual(taken)
		if got := r.recorded(); !slices.Equal(got, want) {
			t.Errorf("the host has %v, want %v", got, want)
		}
	})
}

func (r *rig) isLocked() bool {
	if !r.lock.TryAcquire(1) {
		return true
	}
	r.lock.Release(1)
	return false
}

func errorOf[T any](_ T, err error) error { return err }
