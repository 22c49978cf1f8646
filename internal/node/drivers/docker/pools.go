package docker

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/runtime/plugin"
)

// pool is the subnet of a network, and the part of it from which containers get addresses.
type pool struct{ subnet, part netip.Prefix }

// String returns the pool's ID.
func (p pool) String() string { return p.subnet.String() + "," + p.part.String() }

// importedPool begins the IDs that Weave Net gave to pools: weave-SUBNET-PART.
const importedPool = "weave-"

func parsePool(id string) (p pool, err error) {
	subnet, part, _ := strings.Cut(id, ",")
	if rest, ok := strings.CutPrefix(id, importedPool); ok {
		subnet, part, _ = strings.Cut(rest, "-")
	}
	if p.subnet, err = netip.ParsePrefix(subnet); err == nil {
		p.part, err = netip.ParsePrefix(part)
	}
	if err != nil {
		return p, fmt.Errorf("the pool %q is not one of weave's", id)
	}
	return p, nil
}

// RequestPool implements plugin.Driver.
func (n *Nets) RequestPool(ctx context.Context, r plugin.PoolRequest) (plugin.Pool, error) {
	p := pool{r.Subnet.Masked(), r.Range.Masked()}
	asked := runtime.NetworkSubnet{Prefix: p.subnet, Range: p.part}
	bits := networks.PoolBits
	if r.V6 {
		bits = 64
	}
	var err error
	if r.Subnet.IsValid() && !n.isCreating(p.subnet) {
		bits, err = p.subnet.Bits(), n.checkAsked(ctx, asked)
	}
	switch {
	case err != nil || r.Subnet.IsValid() && (!asked.Any() || n.isCreating(p.subnet)):
	case r.V6:
		p.subnet = randomSubnet6(bits)
	default:
		p.subnet, err = n.choose(bits)
	}
	if err != nil {
		return plugin.Pool{}, err
	}
	if !r.Range.IsValid() {
		p.part = p.subnet
	}
	if p.part.Bits() < p.subnet.Bits() || !p.subnet.Contains(p.part.Addr()) {
		return plugin.Pool{}, fmt.Errorf("the range %s is not within the subnet %s", p.part, p.subnet)
	}
	if n.isImported(p.subnet) { // dockerd asks again at its start, and the host may still return to Weave Net
		return plugin.Pool{ID: fmt.Sprint(importedPool, p.subnet, "-", p.part), Subnet: p.subnet}, nil
	}
	return plugin.Pool{ID: p.String(), Subnet: p.subnet}, nil
}

// checkAsked returns an error if a user's subnet cannot be a pool.
func (n *Nets) checkAsked(ctx context.Context, s runtime.NetworkSubnet) error {
	if err := runtime.CheckNewNetwork(runtime.EngineNetwork{Subnets: []runtime.NetworkSubnet{s}}); err != nil || !s.Any() {
		return err
	}
	a, err := n.cfg.Engine.Allocator(ctx)
	if err == nil && !a.AnySize { // it would show the request in place of the subnet
		return errAnySize(s.Prefix)
	}
	return err
}

func errAnySize(p netip.Prefix) error {
	return fmt.Errorf("%s stands for any subnet of that size only from Docker 29 on: name a subnet, or leave out --subnet", p)
}

// choose picks a random free subnet for a network.
func (n *Nets) choose(bits int) (netip.Prefix, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p, err := n.cfg.Catalogue.FreeSubnet(bits, slices.AppendSeq([]netip.Prefix{n.cfg.Range}, maps.Keys(n.chosen)))
	if err == nil {
		n.chosen[p] = true
	}
	return p, err
}

// randomSubnet6 returns a subnet of unique local addresses (RFC 4193).
func randomSubnet6(bits int) netip.Prefix {
	b := [16]byte{0xfd}
	_, _ = rand.Read(b[1:8]) // crypto/rand never fails
	return netip.PrefixFrom(netip.AddrFrom16(b), bits).Masked()
}

// ReleasePool implements plugin.Driver.
func (n *Nets) ReleasePool(_ context.Context, id string) error {
	p, err := parsePool(id)
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.chosen, p.subnet)
	return err
}
