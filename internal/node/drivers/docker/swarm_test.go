package docker

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/runtime/plugin"
)

// ofSwarm is the catalogue for a swarm's networks, which refuses subnets that overlap.
type ofSwarm struct{ *fakeCatalogue }

func (c ofSwarm) Create(ctx context.Context, n runtime.EngineNetwork) (networks.Network, error) {
	for _, had := range c.List() {
		if had.Name != n.Name && overlapping(had.ForEngine(), n) {
			return networks.Network{}, fmt.Errorf("the subnet %s overlaps that of %s", n.Subnets[0].Prefix, had.Name)
		}
	}
	made, err := c.fakeCatalogue.Create(ctx, n)
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.list {
		if c.list[i].Name == n.Name {
			c.list[i].Engine = networks.EngineSwarm
		}
	}
	return made, err
}

// node is a swarm node whose driver can be reopened.
type node struct {
	*Swarm
	cfg   SwarmConfig
	wires wires
}

func newNode(t *testing.T, c Catalogue) *node {
	t.Helper()
	st, err := store.Open(filepath.Join(t.TempDir(), "db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = st.Close() })
	n := &node{wires: wires{ports: map[string]ports.Port{}}}
	n.cfg = SwarmConfig{
		Catalogue: c, Wiring: n.wires, Store: st, Log: slog.New(slog.DiscardHandler),
	}
	n.open(t)
	return n
}

func (n *node) open(t *testing.T) {
	t.Helper()
	n.Swarm = OpenSwarm(n.cfg)
}

func network(id, subnet string, options map[string]string) plugin.Network {
	return plugin.Network{ID: id, Subnets: []netip.Prefix{netip.MustParsePrefix(subnet)}, Options: options}
}

// A manager gets a segment for a network. Each node uses it for its tasks, even before the catalogue has reached the node.
func TestSwarmNetwork(t *testing.T) {
	ctx := t.Context()
	shared := &fakeCatalogue{use: map[string]int{}}
	manager, worker := newNode(t, ofSwarm{shared}), newNode(t, ofSwarm{&fakeCatalogue{use: map[string]int{}}}) // the worker's is still empty
	options, err := manager.AllocateNetwork(ctx, network("n1", "10.0.1.0/24", nil))
	if err != nil || options[optionSegment] != "1" {
		t.Fatalf("%v, %v", options, err)
	}
	if again, err := manager.AllocateNetwork(ctx, network("n1", "10.0.1.0/24", options)); err != nil || again[optionSegment] != "1" {
		t.Errorf("a new leader asks again: %v, %v", again, err)
	}
	address := netip.MustParsePrefix("10.0.1.5/24")
	for _, n := range []*node{manager, worker} {
		if err := n.CreateNetwork(ctx, network("n1", "10.0.1.0/24", options)); err != nil {
			t.Fatal(err)
		}
		if _, err := n.CreateEndpoint(ctx, plugin.Endpoint{ID: "e", Network: "n1", Addresses: []netip.Prefix{address}}); err != nil {
			t.Fatal(err)
		}
		n.open(t) // another daemon
		if _, err := n.Join(ctx, "n1", "e", "/run/docker/netns/1"); err != nil {
			t.Fatal(err)
		}
		if p := n.wires.ports["e"]; p.Segment != 1 || p.Endpoint.Driver != ports.Swarm || p.Addresses[0] != address || p.MAC.IsZero() {
			t.Errorf("its interface: %+v", p)
		}
	}
}

// A network's fault is reported when a task starts, since Docker shows it nowhere else.
func TestSwarmRefuses(t *testing.T) {
	ctx := t.Context()
	shared := &fakeCatalogue{use: map[string]int{}}
	n := newNode(t, ofSwarm{shared})
	if _, err := shared.Create(ctx, runtime.EngineNetwork{Name: "front", Subnets: []runtime.NetworkSubnet{{Prefix: netip.MustParsePrefix("10.9.0.0/16")}}}); err != nil {
		t.Fatal(err)
	}
	refused := func(net plugin.Network, why string) {
		t.Helper()
		if err := n.CreateNetwork(ctx, net); err != nil {
			t.Error(err)
		}
		if _, err := n.CreateEndpoint(ctx, plugin.Endpoint{ID: "e", Network: net.ID, Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.1.5/24")}}); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%v, want %q", err, why)
		}
		if j, err := n.Join(ctx, net.ID, "e", "/run/docker/netns/1"); err != nil || j.Move != "" {
			t.Errorf("Join gives %+v, %v; want no interface and no error", j, err)
		}
	}
	for _, c := range []struct {
		network plugin.Network
		why     string
	}{
		{network("n1", "10.9.1.0/24", nil), "overlaps that of front; create it again with another --subnet"},
		{network("n2", "10.0.1.0/24", map[string]string{runtime.OptionShared: ""}), "without --opt works.weave.shared"},
	} {
		options, err := n.AllocateNetwork(ctx, c.network)
		if err != nil {
			t.Fatal(err)
		}
		c.network.Options = options
		refused(c.network, c.why)
	}
	refused(network("n3", "10.0.1.0/24", nil), "must run on them")
	if _, err := n.RequestPool(ctx, plugin.PoolRequest{}); err == nil || !strings.Contains(err.Error(), "--ipam-driver") {
		t.Error(err)
	}
}

// A freed network is removed with its last container. If FreeNetwork was missed, it is removed when its subnet is needed again.
func TestSwarmFrees(t *testing.T) {
	ctx := t.Context()
	shared := &fakeCatalogue{use: map[string]int{}}
	n := newNode(t, ofSwarm{shared})
	for i, id := range []string{"n1", "n2"} {
		if _, err := n.AllocateNetwork(ctx, network(id, fmt.Sprintf("10.0.%d.0/24", i+1), nil)); err != nil {
			t.Fatal(err)
		}
	}
	shared.SetUse("common-n1", 1)
	_ = n.FreeNetwork(ctx, "n1")
	n.removeFreed(ctx)
	if len(shared.List()) != 2 {
		t.Errorf("a network with containers is gone: %v", shared.List())
	}
	n.open(t) // another daemon
	shared.SetUse("common-n1", 0)
	n.removeFreed(ctx)
	if got := shared.List(); len(got) != 1 || got[0].Name != "n2" {
		t.Errorf("left: %v", got)
	}
	if options, err := n.AllocateNetwork(ctx, network("n3", "10.0.2.0/24", nil)); err != nil || options[optionFault] != "" {
		t.Errorf("%v, %v", options, err)
	}
	if got := shared.List(); len(got) != 1 || got[0].Name != "n3" {
		t.Errorf("left: %v", got)
	}
}
