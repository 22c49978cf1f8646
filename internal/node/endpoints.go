package node

import (
	"context"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/endpoints"
)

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
