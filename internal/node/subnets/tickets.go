package subnets

import (
	"encoding/binary"
	"hash/fnv"
	"net/netip"
)

// tickets maps the addresses of a subnet to the addresses of the allocator's range that stand for them. The tickets are spread evenly over
// the range, of which each host owns parts. Every host can thus allocate in every subnet without reaching other hosts.
//
//	subnet of 4 addresses   0       1       2       3
//	range of 16             .x...x...x...x..      the offset of x depends on the subnet, so that two subnets rarely collide
//
// If two subnets collide, the second address takes its next ticket. A subnet within the range needs no tickets, since the allocator manages
// its addresses directly. The ticket of an IPv6 address is derived from its hash.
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

func (t tickets) offset() uint32 {
	h := fnv.New32a()
	b, _ := t.subnet.MarshalBinary() // never fails
	_, _ = h.Write(b)
	return h.Sum32() % t.stride()
}

// of returns the first ticket of an address.
func (t tickets) of(a netip.Addr) netip.Addr { return t.try(a, 0) }

// leap is the distance between the tickets of one address. It is odd, so that its multiples reach all numbers below a power of two.
const leap = 0x9e3779b1

// try returns the ticket of an address after that many collisions.
func (t tickets) try(a netip.Addr, after uint32) netip.Addr {
	if t.own() {
		return a
	}
	if a.Is6() {
		h := fnv.New32a()
		b := a.As16()
		_, _ = h.Write(b[:])
		return toAddr(toUint(t.span.Masked().Addr()) + (h.Sum32()+after*leap)%(1<<(32-t.span.Bits())))
	}
	index := (toUint(a) - toUint(t.subnet.Masked().Addr())) % t.count()
	place := (index*t.stride() + t.offset() + after*leap) % (1 << (32 - t.span.Bits()))
	return toAddr(toUint(t.span.Masked().Addr()) + place)
}

// at returns the address with this index in the subnet.
func (t tickets) at(index uint32) netip.Addr { return toAddr(toUint(t.subnet.Masked().Addr()) + index) }

func toUint(a netip.Addr) uint32 {
	b := a.As4()
	return binary.BigEndian.Uint32(b[:])
}

func toAddr(n uint32) netip.Addr {
	var b [4]byte
	binary.BigEndian.PutUint32(b[:], n)
	return netip.AddrFrom4(b)
}
