package ipam

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/netip"
)

// DeriveV6 derives the network's IPv6 prefix from its IPv4 range, so that all peers agree without communication. The prefix is a unique
// local /64 (RFC 4193, section 3.1). Its global ID is not random but the start of a SHA-256 hash of the range. The subnet ID is zero.
func DeriveV6(r netip.Prefix) netip.Prefix {
	sum := sha256.Sum256([]byte("weave ula v1\x00" + r.Masked().String()))
	var a [16]byte
	a[0] = 0xfd
	copy(a[1:6], sum[:])
	return netip.PrefixFrom(netip.AddrFrom16(a), 64)
}

// ParseV6 parses the value of --ipalloc-range-v6, which must be a unicast /64.
func ParseV6(text string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(text)
	switch {
	case err != nil || !p.Addr().Is6() || p.Addr().Is4In6():
		return netip.Prefix{}, fmt.Errorf("%q is no IPv6 range such as fd12:3456:789a:1::/64", text)
	case p.Bits() != 64 || p != p.Masked():
		return netip.Prefix{}, fmt.Errorf("the IPv6 range %s has to be a /64, with all bits after the prefix zero", text)
	case p.Addr().IsMulticast() || p.Addr().IsLinkLocalUnicast() || p.Addr().Is6() && p.Addr().As16()[0] == 0 && p.Addr().As16()[1] == 0:
		return netip.Prefix{}, fmt.Errorf("the IPv6 range %s is not a unicast range", text)
	}
	return p, nil
}

// V6 returns the IPv6 address in the /64 network that corresponds to an IPv4 address. Its last 32 bits are the IPv4 address. Its prefix is
// 96 bits longer than the IPv4 prefix, so subnets that are separate in IPv4 are separate in IPv6 too.
//
//	 0              64                  96            128
//	+----------------+-------------------+--------------+
//	| network's /64  | zero              | IPv4 address |
//	+----------------+-------------------+--------------+
func V6(network, v4 netip.Prefix) netip.Prefix {
	a := network.Addr().As16()
	b := v4.Addr().As4()
	copy(a[12:], b[:])
	return netip.PrefixFrom(netip.AddrFrom16(a), 96+v4.Bits())
}

// NodeV6 returns the IPv6 address that corresponds to the IPv4 address a on a node of a dual-stack cluster. It is node with its last bits
// replaced by the host bits of a in the range r, so it is unique if a is. node's prefix must leave room for these bits.
func NodeV6(node, r netip.Prefix, a netip.Addr) netip.Prefix {
	b := node.Addr().As16()
	host := ^uint32(0) >> r.Bits()
	binary.BigEndian.PutUint32(b[12:], binary.BigEndian.Uint32(b[12:])&^host|toUint(a)&host)
	return netip.PrefixFrom(netip.AddrFrom16(b), node.Bits())
}
