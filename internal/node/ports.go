package node

import (
	"context"
	"net/netip"
	"os"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/containers"
	"weave.example/weave/internal/node/endpoints"
	"weave.example/weave/internal/node/links"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/node/rootless"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/tun"
)

// wiring creates containers' interfaces: veth pairs on a bridge (netlink.Host), or TAP devices without root (rootless.Wiring).
type wiring interface {
	ports.Wiring
	// Reset removes all of weave's interfaces and rules.
	Reset() error
}

// openPorts opens the registry of containers' interfaces, with those that an earlier daemon recorded.
func (n *node) openPorts(ctx context.Context) (err error) {
	cfg := ports.Config{
		Common: n.host, Segments: userSegments{n}, Store: n.store, Boot: containers.BootID(),
		Guard: !n.cfg.AllowSpoof, Cache: !n.cfg.NoFlowCache, Names: n.cfg.Names.Domain != "",
		Beside: func(list []netip.Prefix) []netip.Prefix { return n.cfg.Addresses.Beside(list) }, Log: n.log.With("part", "ports"),
	}
	if n.bridge != nil {
		cfg.Persistent = true
		cfg.Segments = &ports.Bridges{
			Host: n.bridge, Data: n.dp, Names: n.serveSegment,
			Tap: tun.Config{Name: links.TapName, Queues: n.cfg.TapQueues(), Backend: n.tap.Backend()},
		}
	}
	if n.ports, err = ports.Open(ctx, cfg); err != nil {
		return err
	}
	if n.bridge != nil {
		n.guard = &links.Guard{Bridge: n.bridge, Ports: n.ports, Log: n.log}
	}
	return nil
}

// serveSegment runs a name server in a segment's network namespace.
func (n *node) serveSegment(ctx context.Context, number uint16, segment *netlink.Host) error {
	if n.names == nil {
		return nil
	}
	return n.names.ServeSegment(ctx, number, segment)
}

// removeTaps removes the interfaces that a user's daemon has left in containers. Without a readable state file they stay until their
// containers end.
func removeTaps(ctx context.Context, path string) error {
	if _, err := os.Stat(path); err != nil {
		return nil
	}
	st, err := store.Open(path)
	if err != nil {
		return nil
	}
	defer st.Close()
	return rootless.Remove(ctx, ports.Saved(st, containers.BootID()))
}

// userSegments creates segments without root. Only the containers' interfaces outlive the daemon.
type userSegments struct{ *node }

// Left implements ports.Opener.
func (userSegments) Left() ([]uint16, error) { return nil, nil }

// Drop implements ports.Opener.
func (userSegments) Drop(uint16) error { return nil }

// Open implements ports.Opener.
func (n userSegments) Open(number uint16) (ports.Segment, error) {
	cfg := n.rootlessConfig()
	cfg.Log = cfg.Log.With("segment", number)
	return rootless.OpenSegment(n.dp, number, cfg, func(ctx context.Context, at *rootless.Presence) error {
		if n.names == nil {
			return nil
		}
		return n.names.ServeStack(ctx, number, at)
	})
}

// attachSegment implements Attach for a numbered network. The caller must choose the addresses.
func (n *node) attachSegment(ctx context.Context, req api.AttachRequest) (api.AttachReply, error) {
	target, ownerID, err := n.containers.Running(ctx, req.Target)
	if err != nil {
		return api.AttachReply{}, err
	}
	a := runtime.Attachment{ID: ownerID, Target: target, Segment: req.Network}
	for _, s := range req.Addresses {
		if s.Allocate {
			return api.AttachReply{}, api.BadRequest("addresses in a network with a number are not allocated: give some")
		}
		a.Addresses = append(a.Addresses, s.Prefix)
	}
	warnings, err := n.ports.Attach(ctx, ports.Port{Attachment: a})
	if err != nil {
		return api.AttachReply{}, containers.UserError(err)
	}
	return api.AttachReply{Addresses: a.Addresses, Warnings: warnings}, nil
}

// detachSegment removes a namespace's interface in a numbered network.
func (n *node) detachSegment(ctx context.Context, req api.AttachRequest) (api.AttachReply, error) {
	target, _, err := n.containers.Running(ctx, req.Target)
	if err != nil {
		return api.AttachReply{}, err
	}
	return api.AttachReply{}, n.ports.Detach(ctx, target, req.Network, nil)
}

// openEndpoints creates the service that answers interface requests from the CNI and Podman plugins.
func (n *node) openEndpoints() {
	n.endpoints = &endpoints.Endpoints{
		Subnets: n.containers.Subnets, Networks: n.containers.Catalogue.List, Ports: n.ports, Wiring: n.containers,
		Dual: n.cfg.Addresses.PodDual, MTU: func() int { return n.cfg.MTU }, Run: n.cfg.Paths.Run, Log: n.log.With("part", "endpoints"),
	}
	if n.ipam != nil {
		n.endpoints.Default = n.cfg.Addresses.DefaultSubnet
	}
	if n.bridge != nil {
		n.endpoints.MTU, n.endpoints.Gateway = n.bridge.MTU, n.gateway
	}
}

// gateway returns the host's addresses in a subnet of the default network. It exposes the host there if it has none.
func (n *node) gateway(ctx context.Context, subnet netip.Prefix) ([]netip.Addr, error) {
	find := func() (out []netip.Addr) {
		for _, p := range n.exposure.Exposed() {
			if subnet.Contains(p.Addr()) {
				for _, both := range n.cfg.Addresses.PodDual([]netip.Prefix{p}) {
					out = append(out, both.Addr())
				}
				return out
			}
		}
		return nil
	}
	if had := find(); had != nil {
		return had, nil
	}
	reply, err := n.exposure.Expose(ctx, api.ExposeRequest{Addresses: []api.AddressSpec{{Allocate: true, Prefix: subnet}}})
	for _, text := range reply.Warnings {
		n.log.Warn(text, "part", "endpoints")
	}
	return slices.Clip(find()), err
}
