package filter

import (
	"encoding/binary"
	"net/netip"
	"slices"
)

// Guard prevents a port from spoofing addresses. It is immutable. A frame must have the container's MAC as its source. The source in ARP,
// neighbour discovery, IPv4 and IPv6 must be one of the container's addresses, unspecified, or the link-local address derived from the MAC.
type Guard struct {
	mac     [6]byte
	addrs   []netip.Addr
	allowed []netip.Prefix
}

// NewGuard returns a guard for a port with this MAC and these addresses.
func NewGuard(mac [6]byte, addrs []netip.Addr) *Guard {
	g := &Guard{mac: mac, addrs: slices.Clone(addrs)}
	g.addrs = append(g.addrs, LinkLocal(mac), netip.IPv4Unspecified(), netip.IPv6Unspecified())
	return g
}

// Allowing returns a guard that also treats the addresses of some subnets as the port's own. It replaces those of an earlier call.
func (g *Guard) Allowing(subnets []netip.Prefix) *Guard {
	return &Guard{mac: g.mac, addrs: g.addrs, allowed: slices.Clone(subnets)}
}

// SourceOf returns a frame's source MAC, and its source address in ARP, IPv4 or IPv6. What the frame lacks is zero.
func SourceOf(frame []byte) (mac [6]byte, addr netip.Addr) {
	if len(frame) < etherLen {
		return mac, addr
	}
	switch body, kind := untagged(frame); {
	case kind == etherARP && len(body) >= 18:
		addr = netip.AddrFrom4([4]byte(body[14:]))
	case kind == etherIPv4 && len(body) >= 16:
		addr = netip.AddrFrom4([4]byte(body[12:]))
	case kind == etherIPv6 && len(body) >= 24:
		addr = netip.AddrFrom16([16]byte(body[8:]))
	}
	return [6]byte(frame[6:]), addr
}

// untagged returns a frame's payload and its type. It skips one complete VLAN tag, as the kernel's bridge does.
func untagged(frame []byte) (body []byte, kind uint16) {
	body = frame[etherLen:]
	kind = binary.BigEndian.Uint16(frame[12:])
	if (kind == etherVLAN || kind == etherQinQ) && len(body) >= 4 {
		return body[4:], binary.BigEndian.Uint16(body[2:])
	}
	return body, kind
}

// LinkLocal returns the IPv6 link-local address derived from a MAC (RFC 4291, appendix A).
func LinkLocal(mac [6]byte) netip.Addr {
	return netip.AddrFrom16([16]byte{
		0: 0xfe, 1: 0x80, 8: mac[0] ^ 2, 9: mac[1], 10: mac[2], 11: 0xff, 12: 0xfe, 13: mac[3], 14: mac[4], 15: mac[5],
	})
}

// Check reports whether all source addresses in a frame belong to the port.
func (g *Guard) Check(frame []byte) bool {
	if len(frame) < etherLen || [6]byte(frame[6:12]) != g.mac {
		return false
	}
	switch body, kind := untagged(frame); kind {
	case etherVLAN, etherQinQ:
		return false // the payload behind a second tag is not inspected
	case etherARP:
		return g.arp(body)
	case etherIPv4:
		return len(body) >= 20 && g.owns(netip.AddrFrom4([4]byte(body[12:16])))
	case etherIPv6:
		return len(body) >= 40 && g.owns(netip.AddrFrom16([16]byte(body[8:24]))) && g.neighbour(body)
	}
	return true
}

func (g *Guard) owns(a netip.Addr) bool {
	for _, own := range g.addrs {
		if own == a {
			return true
		}
	}
	return contains(g.allowed, a)
}

// arp checks the sender's addresses (RFC 826): the MAC at offset 8 and the IPv4 address at 14.
func (g *Guard) arp(b []byte) bool {
	return len(b) >= 28 && binary.BigEndian.Uint16(b[2:]) == etherIPv4 && b[4] == 6 && b[5] == 4 &&
		[6]byte(b[8:14]) == g.mac && g.owns(netip.AddrFrom4([4]byte(b[14:18])))
}

// Neighbour discovery message types (RFC 4861, section 4).
const (
	routerAdvert     = 134
	neighbourSolicit = 135
	neighbourAdvert  = 136
	redirectMessage  = 137
)

// neighbour checks neighbour discovery. The port may advertise only its own addresses and MAC, and may not act as a router. The message is
// located as a receiver would locate it. Fragments pass, because receivers ignore fragmented neighbour discovery (RFC 6980).
func (g *Guard) neighbour(b []byte) bool {
	b = upper6(b)
	if b == nil {
		return true
	}
	switch b[0] {
	case routerAdvert, redirectMessage:
		return false
	case neighbourSolicit:
		return len(b) < 24 || g.ownMAC(b[24:], 1)
	case neighbourAdvert:
		return len(b) >= 24 && g.owns(netip.AddrFrom16([16]byte(b[8:24]))) && g.ownMAC(b[24:], 2)
	}
	return true
}

// ownMAC checks the first option, the only one that Linux sends. If it holds a MAC, that must be the port's.
func (g *Guard) ownMAC(options []byte, kind byte) bool {
	return len(options) < 8 || options[0] != kind || [6]byte(options[2:8]) == g.mac
}

// upper6 returns the ICMPv6 message in an IPv6 packet, or nil.
func upper6(b []byte) []byte {
	next := b[6]
	b = b[40:]
	for range maxExtensions {
		switch {
		case next == protoICMPv6 && len(b) > 0:
			return b
		case (next == 0 || next == 43 || next == 60) && len(b) >= 8 && len(b) >= 8+8*int(b[1]):
			next, b = b[0], b[8+8*int(b[1]):]
		default:
			return nil
		}
	}
	return nil
}
