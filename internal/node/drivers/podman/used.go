package podman

import (
	"context"
	"net/netip"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
)

// UsedSubnets implements api.GetUsedSubnets.
func (n *Networks) UsedSubnets(context.Context, api.None) (used api.UsedSubnets, err error) {
	if n.cfg.Default.IsValid() {
		used.Networks = []netip.Prefix{n.cfg.Default}
	}
	for _, c := range n.cfg.Catalogue.List() {
		used.Networks = append(used.Networks, c.Subnet)
	}
	n.mu.Lock()
	locals := n.readLocals()
	n.mu.Unlock()
	for _, l := range locals {
		used.Networks = append(used.Networks, l.Subnet)
	}
	used.Routes, err = addresses.RoutesBesideOutlet()
	return used, err
}
