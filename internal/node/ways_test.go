package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/nodetest"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/stack/policy"
)

// A breaker stands between the sequence and its parts, and fails one step.
type breaker struct {
	attach.Sequence
	step string
}

var errBroken = errors.New("this step is broken")

func (b *breaker) Claim(ctx context.Context, c runtime.Container, segment uint16, late bool) (func(context.Context), error) {
	if b.step == "claim" {
		return nil, errBroken
	}
	return b.Claims.Claim(ctx, c, segment, late)
}

func (b *breaker) CheckLabels(ctx context.Context, labels map[string]string) error {
	return b.Policy.CheckLabels(ctx, labels)
}

func (b *breaker) Admit(ctx context.Context, e policy.Endpoint, at runtime.Attachment) (func(), error) {
	if b.step == "admit" {
		return nil, errBroken
	}
	return b.Policy.Admit(ctx, e, at)
}

func (b *breaker) Register(ctx context.Context, owner string, c *runtime.Container, names []string, list []netip.Prefix) error {
	if b.step == "name" {
		return errBroken
	}
	return b.Names.Register(ctx, owner, c, names, list)
}

// Each way asks for two addresses. The second is in use when the step "take" is to fail.
var (
	wayAddresses = []netip.Prefix{netip.MustParsePrefix("10.32.1.1/12"), netip.MustParsePrefix("10.32.1.2/12")}
	waySpecs     = []api.AddressSpec{{Prefix: wayAddresses[0]}, {Prefix: wayAddresses[1]}}
	wayEndpoint  = ports.Endpoint{Driver: ports.Docker, ID: strings.Repeat("e", 64), Addresses: wayAddresses}
)

func wayContainer() runtime.Container {
	c := nodetest.Container(7, "db")
	c.Labels = map[string]string{"weave.single": "true"}
	c.Env = []string{"WEAVE_CIDR=10.32.1.1/12 10.32.1.2/12"}
	return c
}

// A way puts something that is called db on a network.
type way func(context.Context, *node) error

func byAttach(specs ...api.AddressSpec) way {
	return func(ctx context.Context, n *node) error {
		_, err := n.drivers.Verbs.Attach(ctx, api.AttachRequest{Target: "c7", Addresses: specs, Names: []string{"db"}})
		return err
	}
}

func byEngine(ctx context.Context, n *node) error {
	return n.drivers.Watcher.Join(ctx, wayContainer(), true)
}

func byNumber(ctx context.Context, n *node) error {
	c := nodetest.Container(7, "db")
	return n.attach.Ways.JoinSegment(ctx, &c, ports.Request{Owner: c.ID, Target: nodetest.Namespace(c.PID), Segment: 5, Addresses: wayAddresses})
}

func byPlugin(owner string, addressOnly bool) way {
	return func(ctx context.Context, n *node) error {
		c := wayContainer()
		_, err := n.drivers.Endpoints.JoinEndpoint(ctx, api.EndpointRequest{
			Container: c.ID, Interface: "eth0", Namespace: "7", Name: c.Name, Labels: c.Labels, Owner: owner,
			Addresses: ports.Addrs(wayAddresses), AddressOnly: addressOnly,
		})
		if kept := len(n.inventory.Records.Had(c.ID)) > 0; err == nil && kept != (owner == api.OwnerPodman) {
			return fmt.Errorf("its addresses are kept: %v", kept)
		}
		return err
	}
}

func byLease(ctx context.Context, n *node) error {
	from := &attach.FromSubnets{Subnets: n.addresses.Subnets}
	for _, p := range wayAddresses {
		from.Wants = append(from.Wants, attach.Want{Subnet: p.Masked(), Addr: p.Addr()})
	}
	r := ports.Request{Owner: wayEndpoint.ID, Endpoint: wayEndpoint, MAC: ports.NewMAC(), Addresses: wayAddresses}
	return n.attach.Ways.Lease(ctx, r, from, new(wayContainer()))
}

// leased is byLease for a container that the daemon knows already.
func leased(ctx context.Context, n *node) error {
	c := wayContainer()
	n.inventory.Records.Update(c.ID, func(r *inventory.Record) { r.Identify(c) })
	return byLease(ctx, n)
}

func byIntroduce(ctx context.Context, n *node) error {
	p, _ := n.wiring.Ports.Endpoint(wayEndpoint.ID)
	return n.attach.Ways.Introduce(ctx, p, runtime.Target{})
}

func byAssign(ctx context.Context, n *node) error {
	p, _ := n.wiring.Ports.Endpoint(wayEndpoint.ID)
	return n.attach.Ways.Assign(ctx, wayContainer(), runtime.Endpoint{ID: wayEndpoint.ID}, p, false)
}

// remains describes all that the daemon and its kernel have of containers.
func (n *node) remains(t *testing.T) map[string]any {
	n.policies.Enforcer.Sync(t.Context())
	all := map[string]any{"kernel": n.wiring.Default.(*nodetest.Kernel).Interfaces, "names": n.names.Server.Hosted(), "endpoints": len(n.wiring.Ports.Endpoints())}
	holdings, _ := n.addresses.Allocator.Holdings(t.Context())
	for _, h := range holdings {
		all["address "+h.CIDR.String()] = h.OwnerID
	}
	for id := range n.names.Singles.Claims().Own {
		all["claim "+id] = true
	}
	for _, id := range n.inventory.Records.IDs() {
		all["record "+id], _ = n.inventory.Records.Get(id)
	}
	for _, p := range ports.SavedPorts(n.Store, "") {
		all["port "+p.OwnerID()] = p.Addresses
	}
	for key, e := range n.addresses.Members.All() {
		all["member "+key.ID] = e
	}
	for key, value := range all {
		all[key] = fmt.Sprint(value)
	}
	return all
}

// Every way in is tried with a failure at each of its steps. Nothing stays behind, what was there before stays, and no address is ever in
// use without the policy's denial. Package access has the rows for the host.
func TestWaysFailAtEveryStep(t *testing.T) {
	for name, c := range map[string]struct {
		before, in way
		steps      string
	}{
		"attach":                  {nil, byAttach(waySpecs...), "take admit wire name"},
		"attach again":            {byAttach(api.AddressSpec{Allocate: true}), byAttach(waySpecs...), "take admit wire name"},
		"network with a number":   {nil, byNumber, "claim admit wire"},
		"label, hook or proxy":    {nil, byEngine, "claim take admit wire name"},
		"restart of the daemon":   {byEngine, byEngine, "claim admit wire name"},
		"netavark":                {nil, byPlugin(api.OwnerPodman, false), "claim take admit wire name"},
		"CNI":                     {nil, byPlugin("cni", false), "claim take admit wire name"},
		"CNI for addresses":       {nil, byPlugin("cni", true), "take"},
		"Docker's CreateEndpoint": {nil, byLease, "claim take admit wire"},
		"Docker's Join":           {leased, byIntroduce, "admit"},
		"Docker's start":          {leased, byAssign, "claim admit wire name"},
	} {
		t.Run(name, func(t *testing.T) {
			n, b := breakableNode(t)
			if c.before != nil {
				if err := c.before(t.Context(), n); err != nil {
					t.Fatal(err)
				}
			}
			for b.step = range strings.FieldsSeq(c.steps) {
				failAt(t, n, b.step, c.in)
			}
			b.step = ""
			if err := c.in(t.Context(), n); err != nil {
				t.Errorf("without a failure: %v", err)
			}
			checkKernelDenies(t, n)
		})
	}
}

// breakableNode returns a daemon whose policy denies all traffic to db.
func breakableNode(t *testing.T) (*node, *breaker) {
	n := newManyNode(t)
	text := "default allow\ngroup db name db\ndeny * -> db\n"
	if err := n.policies.Enforcer.Yield(t.Context(), policy.Document{Version: 1, Text: text}); err != nil {
		t.Fatal(err)
	}
	if v, err := n.policies.Enforcer.TestPolicy(t.Context(), api.Flow{From: "10.32.9.9", To: "10.32.1.1"}); err != nil || !v.Allowed || v.NoPolicy {
		t.Fatalf("an address without a container: %+v, %v; want it allowed", v, err)
	}
	b := &breaker{Sequence: *n.attach.Sequence}
	*n.attach.Sequence = attach.Sequence{Claims: b, Allocator: n.addresses.Allocator, Segments: n.addresses.Catalogue, Roster: n.policies.Roster, Policy: b, Names: b}
	n.wiring.Default.(*nodetest.Kernel).Wire = func(list []netip.Prefix) error {
		checkDenies(t, n, list)
		if b.step == "wire" {
			return errBroken
		}
		return nil
	}
	return n, b
}

func failAt(t *testing.T, n *node, step string, in way) {
	want := errBroken.Error()
	if step == "take" {
		want = wayAddresses[1].Addr().String()
		if err := n.addresses.Allocator.Claim(t.Context(), "other", wayAddresses[1], false); err != nil {
			t.Fatal(err)
		}
		defer n.addresses.Allocator.GiveBack(t.Context(), "other", wayAddresses[1:])
	}
	before := n.remains(t)
	if err := in(t.Context(), n); !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%s: got the error %v, want %q", step, err, want)
	}
	if after := n.remains(t); !maps.Equal(before, after) {
		t.Errorf("%s has left\n%v, want\n%v", step, after, before)
	}
	checkKernelDenies(t, n)
}

func checkKernelDenies(t *testing.T, n *node) {
	n.policies.Enforcer.Sync(t.Context())
	for _, list := range n.wiring.Default.(*nodetest.Kernel).Interfaces {
		checkDenies(t, n, list)
	}
}

func checkDenies(t *testing.T, n *node, list []netip.Prefix) {
	for _, p := range list {
		v, err := n.policies.Enforcer.TestPolicy(t.Context(), api.Flow{From: p.Addr().Prev().String(), To: p.Addr().String()})
		if err != nil || v.Allowed {
			t.Errorf("%v is in use and not denied: %+v, %v", p, v, err)
		}
	}
}

// Whatever the way in, Flush waits for an interface whose addresses are taken.
func TestFlushWaitsForEveryWay(t *testing.T) {
	for name, in := range map[string]way{"attach": byAttach(waySpecs...), "engine": byEngine, "plugin": byPlugin("cni", false), "Docker": byLease} {
		t.Run(name, func(t *testing.T) {
			n := newManyNode(t)
			ended, cancel := context.WithCancel(t.Context())
			cancel()
			var during error
			n.wiring.Default.(*nodetest.Kernel).Wire = func([]netip.Prefix) error {
				during = n.addresses.Allocator.Flush(ended)
				return nil
			}
			if err := in(t.Context(), n); err != nil {
				t.Fatal(err)
			}
			if after := n.addresses.Allocator.Flush(ended); during == nil || after != nil {
				t.Errorf("Flush returns %v during the wiring and %v after it, want it to wait only for that", during, after)
			}
		})
	}
}

// No container gets into a network that its host is giving up, even if the network closes while the request has its addresses.
func TestClosedNetworkRefuses(t *testing.T) {
	for name, in := range map[string]way{"plugin": byPlugin("cni", false), "Docker": byLease} {
		t.Run(name, func(t *testing.T) {
			n := newManyNode(t)
			before := n.remains(t)
			n.addresses.Subnets.OnTake(func(netip.Addr) error {
				n.addresses.Networks.Close(networks.Network{}, errBroken)
				return nil
			})
			if err := in(t.Context(), n); !errors.Is(err, errBroken) {
				t.Errorf("got %v, want the refusal", err)
			}
			if after := n.remains(t); !maps.Equal(after, before) {
				t.Errorf("got %v, want %v", after, before)
			}
		})
	}
}

// An attach whose request for an address is cancelled has failed. The HTTP API would answer a cancelled request with success.
func TestCancelledAttachFails(t *testing.T) {
	n := newManyNode(t)
	small := netip.MustParsePrefix("10.33.0.0/30")
	for _, holder := range []string{"one", "two"} {
		if _, err := n.addresses.Allocator.Allocate(t.Context(), holder, small); err != nil {
			t.Fatal(err)
		}
	}
	result := make(chan error)
	go func() { result <- byAttach(api.AddressSpec{Allocate: true, Prefix: small})(t.Context(), n) }()
	wait.Until(t.Context(), time.Millisecond, func() bool { return len(n.addresses.Allocator.View().Pending) > 0 })
	if err := n.addresses.Allocator.Release(t.Context(), n.addresses.Allocator.View().Pending[0].OwnerID, false); err != nil {
		t.Fatal(err)
	}
	if err := <-result; err == nil || api.KindOf(err) == api.KindCancelled {
		t.Errorf("got %v, want a failure", err)
	}
}

// A plugin's request may wait for the gateway's address, which a joining host gets only after Flush.
func TestFlushDoesNotWaitForTheGateway(t *testing.T) {
	n := newManyNode(t)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	var flushes []error
	n.drivers.Endpoints.Gateway = func(context.Context, netip.Prefix) ([]netip.Addr, error) {
		if len(flushes) == 0 {
			flushes = append(flushes, n.addresses.Allocator.Flush(ended))
		}
		return nil, nil
	}
	route := api.EndpointRoute{To: netip.MustParsePrefix("192.0.2.0/24")}
	got, err := n.drivers.Endpoints.JoinEndpoint(t.Context(), api.EndpointRequest{
		Container: "pod", Interface: "eth0", AddressOnly: true, Gateway: true, Routes: []api.EndpointRoute{route},
	})
	if err != nil || len(flushes) != 1 || flushes[0] != nil || len(got.Routes) != 1 {
		t.Errorf("got %+v, %v, and from Flush %v; want one route and no wait", got, err, flushes)
	}
	if held, _ := n.addresses.Allocator.Holdings(t.Context()); len(held) != 1 {
		t.Errorf("the holdings are %v, want one", held)
	}
}
