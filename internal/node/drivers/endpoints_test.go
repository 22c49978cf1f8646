package drivers

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/left"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/nodetest"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

var common = netip.MustParsePrefix("10.32.0.0/16")

// host fakes all dependencies of Endpoints.
type host struct {
	taken  []netip.Prefix
	pinned []netip.Prefix
	spaces map[string]runtime.Target // namespaces by path
	ports  map[string]ports.Port     // by endpoint
	fails  error
}

func (h *host) TakeAgain(ctx context.Context, d ports.Driver, subnet, part netip.Prefix, _ []netip.Prefix) (netip.Prefix, error) {
	return h.Take(ctx, d, subnet, part, netip.Addr{})
}

func (h *host) Take(_ context.Context, _ ports.Driver, subnet, part netip.Prefix, want netip.Addr) (netip.Prefix, error) {
	if !part.IsValid() {
		part = subnet
	}
	for a := part.Masked().Addr().Next(); part.Contains(a); a = a.Next() {
		p := netip.PrefixFrom(a, subnet.Bits())
		if want.IsValid() {
			p = netip.PrefixFrom(want, subnet.Bits())
		}
		if !slices.Contains(h.taken, p) {
			h.taken, h.pinned = append(h.taken, p), append(h.pinned, p)
			return p, nil
		}
		if want.IsValid() {
			return p, errors.New("in use")
		}
	}
	return netip.Prefix{}, errors.New("no more")
}

func (h *host) Unpin(list ...netip.Prefix) { h.pinned = runtime.Remove(h.pinned, list) }

func (h *host) Free(_ context.Context, list ...netip.Prefix) error {
	h.taken = runtime.Remove(h.taken, runtime.Remove(list, h.pinned))
	return nil
}

func (h *host) List() networks.List {
	return networks.List{{ID: "id", Name: "shop", Segment: 7, Subnet: netip.MustParsePrefix("10.9.0.0/24")}, {ID: "bad", Name: "bad", Fault: "another counts"}}
}

func (h *host) Namespace(_ context.Context, path, _ string) (runtime.Target, error) {
	if t, ok := h.spaces[path]; ok {
		return t, nil
	}
	return runtime.Target{}, api.Invalid("no namespace")
}

func (h *host) Plug(ctx context.Context, q attach.Plug) error {
	p, err := new(attach.Sequence).Prepare(ctx, attach.Request{Request: q.Request, Source: q.Source, Unwired: true, NoNames: true})
	if err != nil {
		return err
	}
	return p.Commit(ctx, func(ctx context.Context) (attach.Undo, error) {
		p.Endpoint, err = q.Complete(ctx, p.Addresses)
		if err := errors.Join(err, h.fails); err != nil {
			return nil, err
		}
		h.ports[p.Endpoint.ID] = p.Port()
		return nil, nil
	})
}

func (h *host) AdoptMAC(context.Context, ports.Port, runtime.MAC) error { return errors.ErrUnsupported }

func (h *host) Release(ctx context.Context, id string) error {
	defer delete(h.ports, id)
	return h.Free(ctx, h.ports[id].Endpoint.Addresses...)
}

func (h *host) Endpoint(id string) (ports.Port, bool) {
	p, ok := h.ports[id]
	return p, ok
}

func (h *host) Endpoints() []ports.Port { return slices.Collect(maps.Values(h.ports)) }

func (*host) Intercepts(runtime.Target) (bool, error) { return false, nil }

func (h *host) In(t runtime.Target) []ports.Port {
	return slices.DeleteFunc(h.Endpoints(), func(p ports.Port) bool { return p.Target.ID != t.ID })
}

func (h *host) Interface(p ports.Port) (runtime.MAC, []netip.Prefix, bool, error) {
	return p.MAC, p.Addresses, true, nil
}

func open(t *testing.T) (*Endpoints, *host) {
	h := &host{
		ports:  map[string]ports.Port{},
		spaces: map[string]runtime.Target{"/a": {Path: "/a", ID: runtime.Identity{Inode: 1}}, "/b": {Path: "/b", ID: runtime.Identity{Inode: 2}}},
	}
	return &Endpoints{
		Default: common, Subnets: h, Networks: h.List, Ports: h, Records: nodetest.NewBase(t).Records, Ways: h, Releaser: h,
		Dual: func(l []netip.Prefix) []netip.Prefix { return l },
		Gateway: func(context.Context, netip.Prefix) ([]netip.Addr, error) {
			return []netip.Addr{netip.MustParseAddr("10.32.9.9")}, nil
		},
		MTU: func() int { return 1376 }, Run: t.TempDir(), Log: slog.New(slog.DiscardHandler),
	}, h
}

func request(container, path, network string) api.EndpointRequest {
	return api.EndpointRequest{Container: container, Interface: "eth0", Namespace: path, Network: network, Owner: "o", Gateway: true}
}

// A repeated request gets the same reply, and leaving, even repeatedly, leaves nothing behind.
func TestJoinAndLeave(t *testing.T) {
	e, h := open(t)
	got, err := e.JoinEndpoint(t.Context(), request("c", "/a", ""))
	if err != nil || len(got.Addresses) != 1 || len(got.Routes) != 1 || got.Routes[0].To.Bits() != 0 || got.Routes[0].Via != got.Gateways[0] {
		t.Fatalf("%+v, %v", got, err)
	}
	shop, err := e.JoinEndpoint(t.Context(), request("d", "/b", "shop"))
	if err != nil || h.ports["d/eth0"].Endpoint.Network != "id" || len(shop.Gateways) != 0 || h.ports["d/eth0"].Segment != 7 {
		t.Fatalf("%+v, %v, %+v", shop, err, h)
	}
	for _, want := range []api.Endpoint{got, shop} {
		if is, err := e.CheckEndpoint(t.Context(), want.EndpointID, ""); err != nil || is.MAC != want.MAC || is.Addresses[0] != want.Addresses[0] {
			t.Errorf("%+v became %+v, %v", want, is, err)
		}
	}
	if same, err := e.JoinEndpoint(t.Context(), request("c", "/a", "")); err != nil || same.Addresses[0] != got.Addresses[0] || len(h.taken) != 2 {
		t.Errorf("asked again: %+v, %v, %v", same, err, h.taken)
	}
	if moved, err := e.JoinEndpoint(t.Context(), request("c", "/b", "")); err != nil || moved.Namespace != "/b" || len(h.taken) != 2 {
		t.Errorf("in another namespace: %+v, %v, %v", moved, err, h.taken)
	}
	for _, id := range []api.EndpointID{got.EndpointID, shop.EndpointID, got.EndpointID} {
		if err := e.LeaveEndpoint(t.Context(), id); err != nil {
			t.Error(err)
		}
	}
	if len(h.taken)+len(h.ports) != 0 {
		t.Errorf("left: %+v", h)
	}
}

// The next daemon removes the endpoints that left while none ran, unless they have joined again.
func TestLeftMeanwhile(t *testing.T) {
	e, h := open(t)
	leaves := func(container string) {
		if err := left.Record(filepath.Join(e.Run, api.SocketName), api.EndpointID{Container: container, Interface: "eth0"}); err != nil {
			t.Fatal(err)
		}
	}
	joins := func(container, path string) {
		if _, err := e.JoinEndpoint(t.Context(), request(container, path, "")); err != nil {
			t.Fatal(err)
		}
	}
	joins("c", "/a")
	leaves("c")
	leaves("d")
	joins("d", "/b")
	if e.CatchUp(t.Context()); len(h.ports) != 1 || len(h.taken) != 1 {
		t.Errorf("left: %v %v", h.ports, h.taken)
	}
	joins("c", "/a")
	if e.CatchUp(t.Context()); len(h.ports) != 2 {
		t.Errorf("it left twice: %v", h.ports)
	}
}

// A failed request leaves nothing behind and returns the reason.
func TestRefusals(t *testing.T) {
	e, h := open(t)
	h.fails = errors.New("no room")
	if _, err := e.JoinEndpoint(t.Context(), request("c", "/a", "")); !errors.Is(err, h.fails) || len(h.taken)+len(h.ports) != 0 {
		t.Errorf("%v, left %v %v", err, h.taken, h.ports)
	}
	h.fails = nil
	if _, err := e.JoinEndpoint(t.Context(), request("c", "/a", "shop")); err != nil {
		t.Fatal(err)
	}
	for want, change := range map[string]func(*api.EndpointRequest){
		"already, by its interface eth0": func(r *api.EndpointRequest) { r.Container, r.Namespace, r.Interface = "c", "/a", "eth1" },
		"no network x":                   func(r *api.EndpointRequest) { r.Network = "x" },
		"another counts":                 func(r *api.EndpointRequest) { r.Network = "bad" },
		"no MAC address":                 func(r *api.EndpointRequest) { r.MAC = "01:00:00:00:00:00" },
		"cannot be called":               func(r *api.EndpointRequest) { r.Interface = "a/b" },
		"id has up to":                   func(r *api.EndpointRequest) { r.Container = "../x" },
		"namespace is missing":           func(r *api.EndpointRequest) { r.Namespace = "" },
		"no namespace":                   func(r *api.EndpointRequest) { r.Namespace = "/x" },
		"outside the network shop":       func(r *api.EndpointRequest) { r.Addresses = []netip.Addr{netip.MustParseAddr("10.8.0.1")} },
		"not within 10.9.0.0/24":         func(r *api.EndpointRequest) { r.Range = netip.MustParsePrefix("10.8.0.0/24") },
	} {
		r := request("d", "/b", "shop")
		change(&r)
		if _, err := e.JoinEndpoint(t.Context(), r); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, not %q", err, want)
		}
	}
	if len(h.taken) != 1 || len(h.ports) != 1 {
		t.Errorf("left: %v %v", h.taken, h.ports)
	}
}

// The endpoints that their owner does not name are removed.
func TestKeep(t *testing.T) {
	e, h := open(t)
	for container, path := range map[string]string{"c": "/a", "d": "/b"} {
		if _, err := e.JoinEndpoint(t.Context(), request(container, path, "")); err != nil {
			t.Fatal(err)
		}
	}
	keep := func(owner string, live ...api.EndpointID) {
		if err := e.KeepEndpoints(t.Context(), api.EndpointList{Owner: owner, Live: live}); err != nil {
			t.Error(err)
		}
	}
	keep("another")
	keep("o", api.EndpointID{Container: "d", Interface: "eth0"})
	if len(h.ports) != 1 {
		t.Error("one that lives is gone")
	}
	if keep("o"); len(h.ports)+len(h.taken) != 0 {
		t.Errorf("left: %v %v", h.ports, h.taken)
	}
}
