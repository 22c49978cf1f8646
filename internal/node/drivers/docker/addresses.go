package docker

import (
	"context"
	"net/netip"
	"slices"

	"weave.example/weave/runtime/networks"
)

// RequestAddress implements plugin.Driver.
func (n *Nets) RequestAddress(ctx context.Context, id string, want netip.Addr) (netip.Prefix, error) {
	return n.RequestAddressFor(ctx, "", id, want)
}

// RequestAddressFor implements plugin.NamedAllocator.
func (n *Nets) RequestAddressFor(ctx context.Context, container, id string, want netip.Addr) (netip.Prefix, error) {
	p, err := parsePool(id)
	if err != nil {
		return netip.Prefix{}, err
	}
	if n.cfg.Subnets.Reserved(want) { // dockerd requests it on every host when it creates the network; CreateEndpoint refuses it
		return netip.PrefixFrom(want, p.subnet.Bits()), nil
	}
	var had []netip.Prefix
	if !want.IsValid() {
		had, err = n.HadByStarting(ctx, container, p.subnet)
		if err != nil {
			return netip.Prefix{}, err
		}
	}
	got, err := n.cfg.Subnets.Offer(ctx, p.subnet, p.part, want, had)
	if err == nil {
		n.offeredTo.Store(got, container)
	}
	return got, err
}

// takeRequester returns the name of the container for which dockerd has requested these addresses, or "", and forgets it.
func (n *Nets) takeRequester(list []netip.Prefix) (container string) {
	for _, p := range list {
		if name, ok := n.offeredTo.LoadAndDelete(p); ok {
			container = name.(string)
		}
	}
	return container
}

// ReleaseAddress implements plugin.Driver. Releasing a free address is not an error: dockerd repeats releases after a crash.
func (n *Nets) ReleaseAddress(ctx context.Context, id string, a netip.Addr) error {
	p, err := parsePool(id)
	if err != nil || a == p.subnet.Addr() { // the placeholder for the gateway, which was never allocated
		return err
	}
	if n.stopping.Load() { // the allocator has stopped and would keep the engine waiting; the next daemon frees the address
		return nil
	}
	released := netip.PrefixFrom(a, p.subnet.Bits())
	n.offeredTo.Delete(released)
	return n.cfg.Subnets.Release(ctx, released)
}

// noteLow tells Subnets in which networks Docker's own allocator chooses addresses on this host. It leaves those of another host's network
// to that host.
func (n *Nets) noteLow() {
	others := func(c networks.Network) bool { return n.chosenByDocker(c) == "" || n.createdElsewhere(c) }
	n.cfg.Subnets.StockLow(slices.DeleteFunc(slices.Clone(n.cfg.Catalogue.List()), others))
}

// chosenByDocker returns the engine's ID of a network if weave does not choose its addresses on this host, and otherwise "".
func (n *Nets) chosenByDocker(c networks.Network) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, k := range n.known {
		if k.Listed == c.ID && !k.Ours && c.Fault == "" {
			return id
		}
	}
	return ""
}

// takeOver recreates a network with weave's allocator, if it has no containers and Docker's would choose the addresses of an unreachable
// host or of the network's creator. The caller holds n.syncing.
func (n *Nets) takeOver(ctx context.Context, c networks.Network) error {
	id := n.chosenByDocker(c)
	if id == "" || n.isDeleted(id) || !n.createdElsewhere(c) && !n.cfg.Subnets.LacksLow(c) {
		return nil
	}
	if used, err := n.cfg.Engine.NetworkUsed(ctx, id); used || err != nil {
		return err
	}
	k, _ := n.lookup(id)
	if err := n.remove(ctx, id); err != nil {
		return err
	}
	n.cfg.Log.Info("a network is recreated with weave's allocator, because Docker would choose addresses of another host", "network", c.Name)
	if k.Chosen { // it may still have to move
		n.mu.Lock()
		n.chosen[c.Subnet] = true
		n.mu.Unlock()
	}
	_, err := n.createInEngine(ctx, c)
	return err
}
