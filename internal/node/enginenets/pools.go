package enginenets

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"net/netip"
	"strings"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/plugin"
)

// Gateway is the subnet for docker_gwbridge, which carries containers' outbound traffic. By default Docker would take one of its pools,
// which another host may use for a weave network. Gateway is the last subnet of the catalogue's default pool.
var Gateway = netip.MustParsePrefix("10.63.240.0/20")

// pool is the subnet of a network, and the part of it from which containers get addresses.
type pool struct{ subnet, part netip.Prefix }

// String returns the pool's ID.
func (p pool) String() string { return p.subnet.String() + "," + p.part.String() }

func parsePool(id string) (p pool, err error) {
	subnet, part, _ := strings.Cut(id, ",")
	if p.subnet, err = netip.ParsePrefix(subnet); err == nil {
		p.part, err = netip.ParsePrefix(part)
	}
	if err != nil {
		return p, fmt.Errorf("the pool %q is not one of weave's", id)
	}
	return p, nil
}

// RequestPool implements plugin.Driver.
func (n *Nets) RequestPool(_ context.Context, r plugin.PoolRequest) (plugin.Pool, error) {
	p := pool{r.Subnet.Masked(), r.Range.Masked()}
	var err error
	switch {
	case r.V6 && !r.Subnet.IsValid():
		p.subnet = randomSubnet6()
	case r.V6 && p.subnet.Bits() > 64:
		err = errors.New("an IPv6 subnet must have a prefix of 64 bits at most: addresses are chosen at random and must not collide")
	case !r.Subnet.IsValid():
		p.subnet, err = n.choose()
	case !r.V6 && p.subnet.Bits() > 30:
		err = fmt.Errorf("the subnet %s is too small: it has fewer than two usable addresses", p.subnet)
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
	return plugin.Pool{ID: p.String(), Subnet: p.subnet}, nil
}

// choose picks a random free subnet for a network. It avoids the host's routes, because Docker keeps requesting another subnet as long as
// the one it gets overlaps a route.
func (n *Nets) choose() (netip.Prefix, error) {
	taken := n.cfg.Catalogue.List()
	n.mu.Lock()
	defer n.mu.Unlock()
	places, bits := n.cfg.Catalogue.Places()
	count := 1 << (bits - places.Bits())
	for _, i := range mathrand.Perm(count) {
		p := netip.PrefixFrom(toAddr(toUint(places.Addr())+uint32(i)<<(32-bits)), bits)
		free := p != Gateway && p != runtime.OutletSubnet() && !n.chosen[p] && n.cfg.Overlap(p) == ""
		for _, other := range taken {
			for _, s := range other.Subnets {
				free = free && !s.Prefix.Overlaps(p)
			}
		}
		if free {
			n.chosen[p] = true
			return p, nil
		}
	}
	return netip.Prefix{}, fmt.Errorf("all of %s is in use, by networks and routes of this host: choose a subnet with --subnet", places)
}

// randomSubnet6 returns a subnet of unique local addresses (RFC 4193).
func randomSubnet6() netip.Prefix {
	b := [16]byte{0xfd}
	_, _ = rand.Read(b[1:8]) // crypto/rand never fails
	return netip.PrefixFrom(netip.AddrFrom16(b), 64)
}

// ReleasePool implements plugin.Driver.
func (n *Nets) ReleasePool(_ context.Context, id string) error {
	p, err := parsePool(id)
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.chosen, p.subnet)
	return err
}
