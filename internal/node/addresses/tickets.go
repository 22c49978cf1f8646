package addresses

import (
	"encoding/binary"
	"net/netip"

	"weave.example/weave/ipam"
)

// tickets maps the addresses of a subnet to the addresses of the allocator's range that stand for them: see ipam.Ticket. A subnet within
// the range needs none, since the allocator manages its addresses directly.
type tickets struct {
	subnet, span netip.Prefix
}

func (t tickets) own() bool { return t.span.Overlaps(t.subnet) }

// key returns a name for an address that is unique across subnets.
func (t tickets) key(a netip.Addr) string {
	if t.own() {
		return a.String()
	}
	return netip.PrefixFrom(a, t.subnet.Bits()).String()
}

// count returns how many addresses of the subnet can be allocated at once.
func (t tickets) count() uint32 { return 1 << min(32-t.subnet.Bits(), 32-t.span.Bits()) }

// stride returns the distance between the tickets of adjacent addresses.
func (t tickets) stride() uint32 { return 1 << (32 - t.span.Bits()) / t.count() }

// of returns the first ticket of an address.
func (t tickets) of(a netip.Addr) netip.Addr { return t.try(a, 0) }

// try returns the ticket of an address after that many collisions.
func (t tickets) try(a netip.Addr, after uint32) netip.Addr {
	return ipam.Ticket(t.span, netip.PrefixFrom(a, t.subnet.Bits()), after)
}

// usable reports whether an address is neither the first of the subnet nor its broadcast address.
func (t tickets) usable(a netip.Addr) bool {
	return a != t.subnet.Addr() && (a.Is6() || t.subnet.Contains(a.Next()))
}

// nth returns the address with this index in a prefix.
func nth(p netip.Prefix, index uint32) netip.Addr {
	b := p.Masked().Addr().As16()
	binary.BigEndian.PutUint32(b[12:], binary.BigEndian.Uint32(b[12:])+index)
	return netip.AddrFrom16(b).Unmap()
}

// hostBits returns the number of bits after a prefix.
func hostBits(p netip.Prefix) int { return p.Addr().BitLen() - p.Bits() }
