package docker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/addresses/subnetstest"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/ipam"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/runtime/plugin"
)

var (
	span     = subnetstest.Range
	standard = netip.MustParsePrefix("10.32.0.0/17")
	freeOnes = netip.MustParsePrefix("10.48.0.0/12")
)

// catalogue is shared by all hosts of a test, so changes reach them at once.
type fakeCatalogue struct {
	mu   sync.Mutex
	list networks.List
	use  map[string]int
}

func (c *fakeCatalogue) Create(_ context.Context, n runtime.EngineNetwork) (networks.Network, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, had := range c.list {
		switch {
		case had.Name == n.Name && len(n.Subnets) > 0 && !sameSubnets(had.ForEngine(), n):
			return networks.Network{}, fmt.Errorf("the network %q exists and is different", n.Name)
		case had.Name == n.Name:
			return had, nil
		}
	}
	made := networks.Asked("docker", n)
	made.ID, made.Segment = "common-"+n.Name, uint16(len(c.list)+1)
	c.list = append(c.list, made)
	return made, nil
}

func (c *fakeCatalogue) Remove(_ context.Context, id string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.use[id] > 0 {
		return errors.New("it still has containers")
	}
	c.list = slices.DeleteFunc(c.list, func(n networks.Network) bool { return n.ID == id })
	return nil
}

// Want keeps no wishes, so that each removal is like one by a host that has not heard of them. TestHistories has the real catalogue.
func (c *fakeCatalogue) Want(context.Context, string, bool) error { return nil }

func (c *fakeCatalogue) List() networks.List {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.list)
}

func (c *fakeCatalogue) SetUse(id string, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.use[id] = n
}

func (c *fakeCatalogue) FreeSubnet(bits int, avoid []netip.Prefix) (netip.Prefix, error) {
	for _, n := range c.List() {
		avoid = append(avoid, n.Subnet)
	}
	for p := range subnetsOf([]runtime.SubnetPool{{Base: freeOnes, Bits: bits}}) {
		if !slices.ContainsFunc(avoid, p.Overlaps) {
			return p, nil
		}
	}
	return netip.Prefix{}, errors.New("no free subnet")
}

func (c *fakeCatalogue) SetLocal([]runtime.EngineNetwork)  {}
func (c *fakeCatalogue) Locals() (own, all []netip.Prefix) { return nil, nil }

func (c *fakeCatalogue) Watch() (<-chan struct{}, func()) { return nil, func() {} }

// docker is a fake engine that calls the driver as dockerd does.
type docker struct {
	driver  *Nets
	list    []runtime.EngineNetwork
	made    int
	idle    string // ID of a network with stopped containers
	listed  func() // runs once, between a list of networks and its delivery
	refuses error  // returned when a network is removed
	old     bool   // it is older than Docker 29
}

func (d *docker) Allocator(context.Context) (runtime.Allocator, error) {
	return runtime.Allocator{Pools: []runtime.SubnetPool{{Base: netip.MustParsePrefix("172.16.0.0/12"), Bits: 16}}, AnySize: !d.old}, nil
}

func (d *docker) Networks(_ context.Context, driver string) ([]runtime.EngineNetwork, error) {
	if d.listed != nil {
		defer d.listed()
		d.listed = nil
	}
	return slices.DeleteFunc(slices.Clone(d.list), func(n runtime.EngineNetwork) bool { return driver != "" && n.Driver != driver }), nil
}

func (d *docker) CreateNetwork(ctx context.Context, n runtime.EngineNetwork) (string, error) {
	if n.Driver == "bridge" {
		d.list = append(d.list, n)
		return n.Name, nil
	}
	if len(n.Subnets) == 0 {
		n.Subnets = []runtime.NetworkSubnet{{}}
	}
	asked := plugin.Network{Options: n.Options}
	for i, s := range n.Subnets {
		if n.IPAM == "default" {
			n.Subnets[i].Prefix = netip.MustParsePrefix("172.18.0.0/16")
		} else {
			p, err := d.driver.RequestPool(ctx, plugin.PoolRequest{Subnet: s.Prefix, Range: s.Range})
			if err != nil {
				return "", err
			}
			n.Subnets[i].Prefix = p.Subnet
		}
		asked.Subnets = append(asked.Subnets, n.Subnets[i].Prefix)
	}
	d.made++
	n.ID = fmt.Sprintf("%s-%d-%p", n.Name, d.made, d)
	asked.ID = n.ID
	if err := d.driver.CreateNetwork(ctx, asked); err != nil {
		return "", err
	}
	d.list = append(d.list, n)
	return n.ID, nil
}

func (d *docker) RemoveNetwork(ctx context.Context, id string) error {
	if d.refuses != nil {
		return d.refuses
	}
	d.list = slices.DeleteFunc(d.list, func(n runtime.EngineNetwork) bool { return n.ID == id })
	return d.driver.DeleteNetwork(ctx, id)
}

func (d *docker) NetworkUsed(_ context.Context, id string) (bool, error) {
	for _, e := range d.driver.Wiring.(wires).ports {
		if e.Endpoint.Network == id {
			return true, nil
		}
	}
	return d.idle == id, nil
}

func (d *docker) network(name string) runtime.EngineNetwork {
	for _, n := range d.list {
		if n.Name == name {
			return n
		}
	}
	return runtime.EngineNetwork{}
}

// wires stands for the registry of ports.
type wires struct {
	ports    map[string]ports.Port
	had      []netip.Prefix
	networks *ports.Networks
}

func (w wires) HadByStarting(context.Context, string, netip.Prefix) ([]netip.Prefix, error) {
	return w.had, nil
}

func (w wires) Lease(ctx context.Context, r ports.Request, from attach.Source, _ string) error {
	if from != nil {
		if _, err := from.Take(ctx); err != nil {
			return err
		}
		defer from.Keep()
	}
	r.Addresses = r.Endpoint.Addresses
	w.ports[r.Endpoint.ID] = r.Port()
	return nil
}

func (w wires) HandOver(context.Context, string, string, uint16, runtime.NetworkOptions) (plugin.Joined, error) {
	return plugin.Joined{Move: "veth"}, nil
}

func (w wires) ExpectPorts(string, []runtime.PublishedPort) {}
func (w wires) Finish(context.Context, string)              {}
func (w wires) Leave(context.Context, string, string) error { return nil }
func (w wires) Alias(engineID, id string)                   { w.networks.Alias(engineID, id) }
func (w wires) ReportUse()                                  {}

func (w wires) DeleteEndpoint(_ context.Context, _, id string) error {
	delete(w.ports, id)
	return nil
}

// host is a host of a test.
type host struct {
	*Nets
	docker *docker
	wires  wires
	cfg    Config
}

func hosts(t *testing.T) (one, two host) {
	t.Helper()
	c := &fakeCatalogue{use: map[string]int{}}
	make := func(mine subnetstest.Ring) host {
		st, err := store.Open(filepath.Join(t.TempDir(), "state"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = st.Close() })
		h := host{docker: &docker{}, wires: wires{ports: map[string]ports.Port{}, networks: &ports.Networks{}}}
		h.cfg = Config{
			Range: span, Default: standard, Subnets: &addresses.Subnets{Range: span, Addresses: mine, Reserved: func(netip.Addr) bool { return false }, Log: slog.New(slog.DiscardHandler)},
			Wiring: h.wires, Catalogue: c, Engine: h.docker,
			Drivers: []string{"weavemesh", "weave"},
			Routes:  func(string) ([]netip.Prefix, error) { return nil, nil }, SetAside: func([]netip.Prefix) error { return nil }, Store: st, Log: slog.New(slog.DiscardHandler),
		}
		h.cfg.Subnets.Endpoints = func() []ports.Port { return slices.Collect(maps.Values(h.wires.ports)) }
		h.Nets = Open(h.cfg)
		h.docker.driver = h.Nets
		return h
	}
	lower, upper := subnetstest.Rings()
	return make(lower), make(upper)
}

// catalogueID returns what the driver has told its Wiring of one of the engine's networks.
func (n *Nets) catalogueID(id string) string {
	return n.Wiring.(wires).networks.ID(ports.Endpoint{Driver: ports.Docker, Network: id})
}

func (h host) sync(t *testing.T) {
	t.Helper()
	if err := h.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// create is `docker network create`.
func (h host) create(t *testing.T, name, ipam, subnet string) runtime.EngineNetwork {
	t.Helper()
	n := runtime.EngineNetwork{Name: name, Driver: "weavemesh", IPAM: ipam}
	if subnet != "" {
		n.Subnets = []runtime.NetworkSubnet{{Prefix: netip.MustParsePrefix(subnet)}}
	}
	if _, err := h.docker.CreateNetwork(t.Context(), n); err != nil {
		t.Fatal(err)
	}
	h.sync(t)
	return h.docker.network(name)
}

// start is `docker run --net`; it returns the endpoint's address.
func (h host) start(t *testing.T, network, id, ip string) (netip.Addr, error) {
	t.Helper()
	n := h.docker.network(network)
	p := n.Subnets[0].Prefix
	want, _ := netip.ParseAddr(ip)
	got, err := netip.PrefixFrom(want, p.Bits()), error(nil)
	if n.IPAM != "default" {
		got, err = h.RequestAddress(t.Context(), pool{p, p}.String(), want)
	}
	if err == nil {
		_, err = h.CreateEndpoint(t.Context(), plugin.Endpoint{ID: id, Network: n.ID, Addresses: []netip.Prefix{got}})
	}
	if err == nil {
		_, err = h.Join(t.Context(), n.ID, id, "/run/docker/netns/"+id)
	}
	return got.Addr(), err
}

// A network created on one host appears on the other with its settings, and is removed once no host uses it.
func TestSameNetworks(t *testing.T) {
	one, two := hosts(t)
	one.sync(t)
	if n := one.docker.network("weave"); n.Subnets[0].Prefix != standard || n.IPAM != "weavemesh" {
		t.Errorf("the default network is %+v", n)
	}
	made := one.create(t, "shop", "weavemesh", "")
	two.sync(t)
	there := two.docker.network("shop")
	if !sameSubnets(made, there) || there.ID == made.ID || !freeOnes.Contains(there.Subnets[0].Prefix.Addr()) {
		t.Fatalf("%+v became %+v", made, there)
	}
	if _, err := two.start(t, "shop", "e1", ""); err != nil {
		t.Fatal(err)
	}
	two.cfg.Catalogue.SetUse(two.catalogueID(there.ID), 1)
	if got := two.wires.ports["e1"].Segment; got != 1 {
		t.Errorf("the wiring was told of segment %d", got)
	}
	if err := one.docker.RemoveNetwork(t.Context(), made.ID); err != nil { // dockerd removes it whatever the driver says
		t.Fatal(err)
	}
	one.sync(t)
	if n := one.docker.network("shop"); n.Name != "" {
		t.Error("a network is back before its client could replace it")
	}
	one.freed.Store("shop", time.Now().Add(-replaceTime))
	one.sync(t)
	if n := one.docker.network("shop"); n.Name == "" {
		t.Error("a network is gone that another host has containers in")
	}
	two.cfg.Catalogue.SetUse(two.catalogueID(there.ID), 0)
	if err := two.DeleteEndpoint(t.Context(), there.ID, "e1"); err != nil || len(two.wires.ports) > 0 {
		t.Error(err, two.wires.ports)
	}
	if err := two.docker.RemoveNetwork(t.Context(), there.ID); err != nil {
		t.Fatal(err)
	}
	one.sync(t)
	two.sync(t)
	if n := one.docker.network("shop"); n.Name != "" {
		t.Error("a network stays that was removed elsewhere")
	}
}

// No address is allocated twice, whether weave on two hosts, a user or Docker chooses it.
func TestAddressesAreUnique(t *testing.T) {
	one, two := hosts(t)
	for name, c := range map[string]struct{ ipam, subnet string }{
		"chosen": {"weavemesh", ""}, "small": {"weavemesh", "192.168.9.0/28"}, "docker": {"default", ""}, "huge": {"weavemesh", "11.0.0.0/8"},
	} {
		t.Run(name, func(t *testing.T) {
			one.create(t, name, c.ipam, c.subnet)
			two.sync(t)
			seen := map[netip.Addr]bool{}
			first := one.docker.network(name).Subnets[0].Prefix.Addr().Next().Next()
			for i := range 6 {
				for _, h := range []host{one, two} {
					ip := ""
					if h.docker.network(name).IPAM == "default" { // the lowest
						ip = first.String()
						first = first.Next()
					}
					a, err := h.start(t, name, fmt.Sprintf("%s-%d-%v", name, i, h.Nets == one.Nets), ip)
					if err != nil || seen[a] {
						t.Errorf("%v again, or %v", a, err)
					}
					seen[a] = true
				}
			}
			for a := range seen {
				if _, err := two.start(t, name, "taken", a.String()); err == nil || !strings.Contains(err.Error(), a.String()+" is in use") {
					t.Errorf("a user got %s: %v", a, err)
				}
				break
			}
		})
	}
	if _, err := two.start(t, "small", "strange", "192.0.2.1"); err == nil || !strings.Contains(err.Error(), "not within") {
		t.Error(err)
	}
	for i := range 20 { // of 14 addresses
		if _, err := one.start(t, "small", fmt.Sprint("more", i), ""); err != nil {
			if !strings.Contains(err.Error(), "all addresses of 192.168.9.0/28 are in use") {
				t.Error(err)
			}
			return
		}
	}
	t.Error("a small subnet has no end")
}

// Invalid subnets are refused when the network is created.
func TestRefusedNetworks(t *testing.T) {
	one, _ := hosts(t)
	one.create(t, "first", "weavemesh", "10.9.0.0/16")
	for subnet, want := range map[string]string{
		"10.9.4.0/24": "overlaps 10.9.0.0/16 of the network first", "10.9.0.0/16": "of the network first", "10.32.0.0/15": "default network", "10.1.0.0/31": "wrong size",
		"10.32.8.0/24": runtime.OptionShared + "=true",
	} {
		n := runtime.EngineNetwork{Name: "n", Driver: "weavemesh", IPAM: "weavemesh", Subnets: []runtime.NetworkSubnet{{Prefix: netip.MustParsePrefix(subnet)}}}
		if _, err := one.docker.CreateNetwork(t.Context(), n); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", subnet, err, want)
		}
	}
	six := plugin.Network{ID: "six", IPv6: true, Subnets: []netip.Prefix{netip.MustParsePrefix("10.7.0.0/24")}}
	if err := one.CreateNetwork(t.Context(), six); err == nil || !strings.Contains(err.Error(), "add one, such as --subnet fd") {
		t.Error(err)
	}
	shared := runtime.EngineNetwork{Name: "s", Driver: "weavemesh", IPAM: "weavemesh", Options: map[string]string{runtime.OptionShared: ""}}
	if _, err := one.docker.CreateNetwork(t.Context(), shared); err == nil || !strings.Contains(err.Error(), "add --subnet 10.32.0.0/17") {
		t.Error(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*syncPoll)
	defer cancel()
	e := plugin.Endpoint{ID: "e", Network: "unheard of", Addresses: []netip.Prefix{standard}}
	if _, err := one.CreateEndpoint(ctx, e); err == nil || !strings.Contains(err.Error(), "not agreed") {
		t.Error(err)
	}
}

// A restart of the daemon knows the networks again, and frees the addresses that no port has.
func TestRestart(t *testing.T) {
	one, _ := hosts(t)
	one.create(t, "shop", "weavemesh", "")
	kept, err := one.start(t, "shop", "e1", "")
	if err != nil {
		t.Fatal(err)
	}
	lost, err := one.RequestAddress(t.Context(), pool{standard, standard}.String(), netip.Addr{})
	if err != nil {
		t.Fatal(err)
	}
	was := one.cfg.Subnets
	one.cfg.Subnets = &addresses.Subnets{Range: span, Addresses: was.Addresses, Reserved: was.Reserved, Endpoints: was.Endpoints, Log: was.Log}
	early := New(Host{Store: one.cfg.Store, Networks: &ports.Networks{}, Log: was.Log}).Networks
	if got := early.ID(ports.Endpoint{Driver: ports.Docker, Network: one.docker.network("shop").ID}); got != "common-shop" {
		t.Errorf("before the driver starts, the ports are in the network %q", got)
	}
	one.cfg.Wiring = wires{ports: one.wires.ports, networks: early}
	again := Open(one.cfg)
	if got := again.catalogueID(one.docker.network("shop").ID); got != "common-shop" {
		t.Errorf("the network is %q", got)
	}
	if err := one.cfg.Subnets.FreeUnused(t.Context()); err != nil {
		t.Fatal(err)
	}
	if held, err := was.Addresses.Holdings(t.Context()); err != nil || len(held) != 1 || !strings.Contains(held[0].OwnerID, kept.String()+"/20#") {
		t.Errorf("%v, %v", held, err)
	}
	// dockerd was still starting that container.
	if _, err := again.CreateEndpoint(t.Context(), plugin.Endpoint{ID: "e2", Network: one.docker.network("weave").ID, Addresses: []netip.Prefix{lost}}); err != nil {
		t.Fatal(err)
	}
	if held, err := was.Addresses.Holdings(t.Context()); err != nil || len(held) != 2 {
		t.Errorf("%v, %v", held, err)
	}
}

// A refused request leaves nothing behind, even if part of it was done.
func TestHalfEndpoints(t *testing.T) {
	one, _ := hosts(t)
	n := one.create(t, "shop", "default", "")
	prefix := func(last byte) netip.Prefix {
		return netip.PrefixFrom(netip.AddrFrom4([4]byte{172, 18, 0, last}), 16)
	}
	create := func(id string, last ...byte) error {
		e := plugin.Endpoint{ID: id, Network: n.ID}
		for _, l := range last {
			e.Addresses = append(e.Addresses, prefix(l))
		}
		_, err := one.CreateEndpoint(t.Context(), e)
		return err
	}
	if err := create("e1", 2); err != nil {
		t.Fatal(err)
	}
	if err := create("e2", 3, 2); err == nil || !strings.Contains(err.Error(), "172.18.0.2 is in use") {
		t.Error(err)
	}
	if err := create("e3", 3); err != nil {
		t.Errorf("an address stays taken that was asked for in vain: %v", err)
	}
}

// A network created through the proxy appears on all hosts, whichever host is first, unless the engine already has the name.
func TestProvide(t *testing.T) {
	one, two := hosts(t)
	wanted := runtime.EngineNetwork{Name: "shop_default", Labels: map[string]string{"of": "shop"}, Subnets: []runtime.NetworkSubnet{{Prefix: netip.MustParsePrefix("10.9.0.0/24")}}}
	for _, h := range []host{one, two} {
		id, err := h.Provide(t.Context(), wanted)
		n := h.docker.network("shop_default")
		if err != nil || id == "" || id != n.ID || n.Driver != "weavemesh" || n.IPAM != "weavemesh" || n.Labels["of"] != "shop" || !sameSubnets(n, wanted) {
			t.Errorf("%q, %v: %+v", id, err, n)
		}
		if id, err := h.Provide(t.Context(), wanted); id != "" || err != nil { // Docker says that it exists
			t.Errorf("again: %q, %v", id, err)
		}
	}
	other := wanted
	other.Subnets = []runtime.NetworkSubnet{{Prefix: netip.MustParsePrefix("10.8.0.0/24")}}
	if err := two.docker.RemoveNetwork(t.Context(), two.docker.network("shop_default").ID); err != nil {
		t.Fatal(err)
	}
	one.docker.list = append(one.docker.list, runtime.EngineNetwork{Name: "old_default", ID: "old", Driver: "bridge"})
	if _, err := one.Provide(t.Context(), runtime.EngineNetwork{Name: "old_default"}); err != nil {
		t.Error(err)
	}
	if _, err := two.Provide(t.Context(), runtime.EngineNetwork{Name: "old_default", Subnets: other.Subnets}); err != nil {
		t.Error(err)
	}
	one.sync(t) // which has its own
	if n := one.docker.network("old_default"); n.Driver != "bridge" {
		t.Errorf("%+v", n)
	}
}

// A network that another host removed comes back if this host has stopped containers in it.
func TestIdleContainersKeepTheirNetwork(t *testing.T) {
	one, two := hosts(t)
	made := one.create(t, "shop", "weavemesh", "")
	two.sync(t)
	one.docker.idle = made.ID
	if err := two.docker.RemoveNetwork(t.Context(), two.docker.network("shop").ID); err != nil {
		t.Fatal(err)
	}
	two.freed.Store("shop", time.Now().Add(-replaceTime))
	one.sync(t)
	two.sync(t)
	if one.docker.network("shop").ID != made.ID || !sameSubnets(two.docker.network("shop"), made) {
		t.Errorf("%+v, %+v", one.docker.list, two.docker.list)
	}
}

// Unused networks are removed from the engine when the driver stops, and come back with it.
func TestWithdraw(t *testing.T) {
	one, _ := hosts(t)
	one.create(t, "idle", "weavemesh", "")
	one.create(t, "busy", "weavemesh", "")
	if _, err := one.start(t, "busy", "e1", ""); err != nil {
		t.Fatal(err)
	}
	one.Withdraw(t.Context())
	if len(one.docker.list) != 2 || one.docker.network("busy").Name == "" || one.docker.network("docker_gwbridge").Name == "" {
		t.Errorf("left: %+v", one.docker.list)
	}
	one.sync(t)
	if one.docker.network("idle").Name == "" || one.docker.network("weave").Name == "" {
		t.Errorf("back: %+v", one.docker.list)
	}
}

// The allocator has stopped when the engine removes the unused networks. Asking it would delay the stop by a second for each address.
func TestWithdrawAsksNoAllocator(t *testing.T) {
	one, _ := hosts(t)
	one.sync(t)
	one.cfg.Subnets.Addresses = stoppedAllocator{}
	one.Withdraw(t.Context())
	if err := one.ReleaseAddress(t.Context(), pool{standard, standard}.String(), standard.Addr().Next()); err != nil {
		t.Error(err)
	}
}

type stoppedAllocator struct{ addresses.Addresses }

func (stoppedAllocator) Holdings(context.Context) ([]ipam.Holding, error) {
	return nil, context.DeadlineExceeded
}

// A network stays removed although a sync still saw it, as happens during `docker network prune`.
func TestRemovedWhileListed(t *testing.T) {
	one, _ := hosts(t)
	made := one.create(t, "shop", "weavemesh", "")
	one.docker.listed = func() { _ = one.docker.RemoveNetwork(t.Context(), made.ID) }
	one.sync(t)
	one.sync(t)
	if got := one.cfg.Catalogue.List(); len(got) > 0 || one.docker.network("shop").ID != "" || len(one.deleted) > 0 {
		t.Errorf("it is back: %+v", got)
	}
}

// A removal is logged once, however often Docker refuses it first.
func TestRemovalIsLoggedOnce(t *testing.T) {
	one, two := hosts(t)
	var log strings.Builder
	two.Nets.cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
	made := one.create(t, "shop", "weavemesh", "")
	two.sync(t)
	_ = one.docker.RemoveNetwork(t.Context(), made.ID)
	busy := errors.New("has active endpoints")
	for _, two.docker.refuses = range []error{busy, busy, nil, nil} {
		if err := two.Sync(t.Context()); !errors.Is(err, two.docker.refuses) {
			t.Error(err)
		}
	}
	if strings.Count(log.String(), "removed on another host") != 1 {
		t.Error(log.String())
	}
}

// latecomer is a host that owns nothing of the range.
type latecomer struct{ addresses.Addresses }

func (latecomer) Owner(netip.Addr) (self, away bool) { return false, false }

// A host that owns no addresses gets every one that is free.
func TestHostWithoutAddresses(t *testing.T) {
	one, two := hosts(t)
	two.cfg.Subnets.Addresses = latecomer{two.cfg.Subnets.Addresses}
	one.create(t, "shop", "weavemesh", "10.51.16.0/26")
	two.sync(t)
	seen := map[netip.Addr]bool{}
	for i := range 62 {
		a, err := []host{one, two}[min(i/9, 1)].start(t, "shop", fmt.Sprint(i), "")
		if last := a.AsSlice(); err != nil || seen[a] || last[3] == 0 || last[3] == 63 {
			t.Fatalf("container %d: %v, %v", i, a, err)
		}
		seen[a] = true
	}
}

// dockerd stops listing a network before it calls DeleteNetwork. The network comes back if that call never comes.
func TestUnlistedBeforeDeleted(t *testing.T) {
	one, _ := hosts(t)
	removed, lost := one.create(t, "removed", "weavemesh", ""), one.create(t, "lost", "weavemesh", "")
	one.docker.list = slices.DeleteFunc(one.docker.list, func(n runtime.EngineNetwork) bool { return n.ID == removed.ID || n.ID == lost.ID })
	one.sync(t)
	one.sync(t)
	if err := one.DeleteNetwork(t.Context(), removed.ID); err != nil {
		t.Fatal(err)
	}
	if one.exists("removed") || one.docker.network("removed").ID != "" {
		t.Fatalf("the network has come back: %v", one.docker.list)
	}
	one.unlisted[lost.ID] = time.Now().Add(-deleteGrace)
	if one.sync(t); one.docker.network("lost").ID == "" {
		t.Errorf("the network has not come back: %v", one.docker.list)
	}
}
