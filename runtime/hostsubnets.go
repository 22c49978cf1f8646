package runtime

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
)

// HostSubnets holds what decides the IPv4 subnet of a way out. The host loses whatever it would otherwise reach at those addresses.
type HostSubnets struct {
	// Pools are those that the administrator has given to the engine. If there are any, all other addresses count as used, since the host
	// may reach them by its default route.
	Pools    []SubnetPool
	Routes   []netip.Prefix // without default routes, and without that of the way out itself
	Networks []netip.Prefix // of weave and the engine, which need not have routes
}

// sparePools serve if the usual subnet is taken and the engine has no configured pools. They are within Docker's default pools, and leave
// out 172.31.0.0/16, which is AWS's default network.
var sparePools = []SubnetPool{
	{Base: netip.MustParsePrefix("172.28.0.0/15"), Bits: 20},
	{Base: netip.MustParsePrefix("192.168.128.0/17"), Bits: 20},
}

// Objection says why a way out should not have a subnet, as the rest of a sentence about it, or returns "". A route that is wider than the
// subnet's pool is no reason, because the administrator has set the pool aside from it.
func (h HostSubnets) Objection(subnet netip.Prefix) string {
	widest := 0
	if len(h.Pools) > 0 {
		i := slices.IndexFunc(h.Pools, func(p SubnetPool) bool { return p.Base.Overlaps(subnet) && p.Base.Bits() <= subnet.Bits() })
		if i < 0 {
			return "is outside the configured address pools"
		}
		widest = h.Pools[i].Base.Bits()
	}
	for _, r := range h.Routes {
		if r.Overlaps(subnet) && r.Bits() >= widest {
			return fmt.Sprintf("overlaps the host's route to %s", r)
		}
	}
	return ""
}

// Choose returns a free subnet for a way out: the usual one if possible, and otherwise one from the end of a pool, which the engines of all
// hosts reach last. All containers share it, so it may span several of the pool's subnets: up to a quarter of the pool, and up to the prefix
// length bits.
func (h HostSubnets) Choose(usual netip.Prefix, bits int) (netip.Prefix, bool) {
	pools := h.Pools
	if len(pools) == 0 {
		if h.isFree(usual) {
			return usual, true
		}
		pools = sparePools
	}
	for length := bits; length <= 30; length++ {
		for _, pool := range slices.Backward(pools) {
			if length < min(pool.Bits, pool.Base.Bits()+2) || length > max(pool.Bits, bits) {
				continue
			}
			if subnet, ok := h.lastFree(pool.Base, length); ok {
				return subnet, true
			}
		}
	}
	return netip.Prefix{}, false
}

// lastFree returns the last free subnet of base with this prefix length.
func (h HostSubnets) lastFree(base netip.Prefix, bits int) (netip.Prefix, bool) {
	if !base.Addr().Is4() || bits < base.Bits() {
		return netip.Prefix{}, false
	}
	first := binary.BigEndian.Uint32(base.Masked().Addr().AsSlice())
	for i := uint32(1) << (bits - base.Bits()); i > 0; i-- {
		a, _ := netip.AddrFromSlice(binary.BigEndian.AppendUint32(nil, first+(i-1)<<(32-bits)))
		if subnet := netip.PrefixFrom(a, bits); h.isFree(subnet) {
			return subnet, true
		}
	}
	return netip.Prefix{}, false
}

func (h HostSubnets) isFree(subnet netip.Prefix) bool {
	return !slices.ContainsFunc(h.Networks, subnet.Overlaps) && h.Objection(subnet) == ""
}
