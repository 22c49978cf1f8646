package node

import (
	"context"
	"fmt"
	"net/netip"
	goruntime "runtime"
	"strconv"
	"strings"
	"sync"
	"testing"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/internal/node/nodetest"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/internal/testing/area"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/policy"
)

// newManyNode returns a daemon that attaches containers, allocates addresses, registers names and announces endpoints. The caller drives
// its policy loop.
func newManyNode(tb testing.TB) *node {
	tb.Helper()
	b := nodetest.NewBase(tb)
	b.Kernel.Find = func(text string) (runtime.Target, error) { // c0, c1 and so on, or process IDs
		i, err := strconv.Atoi(strings.TrimPrefix(text, "c"))
		t := nodetest.Namespace(i + 1)
		t.Text = text
		return t, err
	}
	d := &part.Daemon{
		Store: b.Store, Log: nodetest.Quiet, Found: &part.Checkpoint{}, Name: peer.Name{2, 1}, Identity: peer.IdentityFromSeed([peer.KeyLen]byte{1}),
	}
	d.Cfg.Paths.Run = tb.TempDir()
	d.Cfg.MTU = 1376
	var err error
	if d.Cfg.Addresses, err = config.ParseAddressFlags(config.AddressFlags{Range: config.DefaultRange}); err != nil {
		tb.Fatal(err)
	}
	d.Cfg.Names.Domain, d.Cfg.Names.Listen = "weave.local", netip.MustParseAddrPort("127.0.0.1:0")
	data := &datapath.Dataplane{}
	mesh := nodetest.Mesh()
	n := &node{
		Daemon: d,
		plane:  &dataplane.Parts{Data: data, Sessions: &dataplane.SessionLoop{DP: data}},
		cluster: &cluster.Parts{
			Memory: &cluster.Memory{}, Mesh: mesh, Secrets: &cluster.Secrets{}, Calls: calls.New(d.Identity, calls.Mesh{View: mesh.View.Load}),
		},
		wiring: &wiring.Parts{Default: b.Kernel, Ports: b.Ports, Stack: hidden{}},
	}
	if err := n.openContainers(tb.Context()); err != nil {
		tb.Fatal(err)
	}
	n.policies.Enforcer.Ends = &countedEnds{provider: n.policies.Enforcer.Ends}
	nodetest.Run(tb, n.addresses.Allocator.Run, n.names.Server.Run, n.names.Singles.Run, n.policies.Enforcer.Run)
	n.names.Server.Announce(tb.Context())
	if err := n.addresses.Allocator.Prime(tb.Context()); err != nil {
		tb.Fatal(err)
	}
	n.followPolicy() // the first pass reads all endpoints
	return n
}

// hidden is the stack of a host that has no address.
type hidden struct{ wiring.Stack }

func (hidden) Link(uint16) wiring.HostLink { return wiring.HostLink{} }

// countedEnds records which endpoints the policy reads.
type countedEnds struct {
	provider
	read sync.Map // by ID
}

type provider = policies.Endpoints

func (c *countedEnds) Endpoint(id string) policy.Endpoint {
	c.read.Store(id, true)
	return c.provider.Endpoint(id)
}

func (c *countedEnds) Endpoints() []policy.Endpoint {
	all := c.provider.Endpoints()
	for _, e := range all {
		c.read.Store(e.ID, true)
	}
	return all
}

// followPolicy waits until the policy knows all changes, and returns how many endpoints it has read since the last call.
func (n *node) followPolicy() (looked int) {
	n.policies.Enforcer.Sync(context.Background())
	read := &n.policies.Enforcer.Ends.(*countedEnds).read
	for id := range read.Range {
		read.Delete(id)
		looked++
	}
	return looked
}

func attachOne(tb testing.TB, n *node, i int) {
	tb.Helper()
	name := fmt.Sprint("c", i)
	req := api.AttachRequest{Target: name, Addresses: []api.AddressSpec{{Allocate: true}}, Names: []string{name}}
	if _, err := n.drivers.Verbs.Attach(tb.Context(), req); err != nil {
		tb.Fatal(err)
	}
	if _, err := n.drivers.Verbs.AddName(tb.Context(), api.NameRequest{Target: name, Name: "also-" + name}); err != nil {
		tb.Fatal(err)
	}
}

func detachOne(tb testing.TB, n *node, i int) {
	tb.Helper()
	if _, err := n.drivers.Verbs.Detach(tb.Context(), api.AttachRequest{Target: fmt.Sprint("c", i), Addresses: []api.AddressSpec{{Allocate: true}}}); err != nil {
		tb.Fatal(err)
	}
}

// allocated returns the number of allocations that do makes. Code that visits all containers allocates for each.
func allocated(do func()) uint64 {
	var before, after goruntime.MemStats
	goruntime.ReadMemStats(&before)
	do()
	goruntime.ReadMemStats(&after)
	return after.Mallocs - before.Mallocs
}

// Attaching, naming and detaching a container costs the same however many containers exist.
func TestThousandContainers(t *testing.T) {
	area.In(t, area.Long)
	n := newManyNode(t)
	each := func(from int, do func(testing.TB, *node, int)) func() {
		return func() {
			for i := from; i < from+100; i++ {
				do(t, n, i)
				if looked := n.followPolicy(); looked != 1 {
					t.Fatalf("the policy looked at %d endpoints for one", looked)
				}
			}
		}
	}
	first := allocated(each(0, attachOne))
	firstLeft := allocated(each(0, detachOne))
	for i := 0; i < 900; i += 100 {
		each(i, attachOne)()
	}
	last := allocated(each(900, attachOne))
	if status, _ := n.policies.Enforcer.PolicyStatus(t.Context()); status.Endpoints != 1000 || n.names.Server.Len() != 4000 || n.wiring.Ports.Count() != 1000 {
		t.Fatalf("%d endpoints, %d names, %d attached", status.Endpoints, n.names.Server.Len(), n.wiring.Ports.Count())
	}
	lastLeft := allocated(each(900, detachOne))
	t.Logf("objects for a hundred: attached %d, then %d; detached %d, then %d", first, last, firstLeft, lastLeft)
	if last > 3*first/2 || lastLeft > 3*firstLeft/2 {
		t.Error("more containers make each of them cost more")
	}
}

// BenchmarkAttach attaches, names and detaches one container beside others.
func BenchmarkAttach(b *testing.B) {
	for _, others := range []int{10, 1000} {
		b.Run(fmt.Sprint("beside ", others), func(b *testing.B) {
			n := newManyNode(b)
			for i := range others {
				attachOne(b, n, i)
				n.followPolicy()
			}
			b.ReportAllocs()
			for b.Loop() {
				attachOne(b, n, others)
				n.followPolicy()
				detachOne(b, n, others)
				n.followPolicy()
			}
		})
	}
}
