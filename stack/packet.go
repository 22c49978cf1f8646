package stack

import (
	"encoding/binary"
	"fmt"
	"net/netip"

	"weave.example/weave/internal/util/inetsum"
)

// groupAddr is an IPv6 or IPv4-mapped multicast address.
type groupAddr [16]byte

func (g groupAddr) String() string { return netip.AddrFrom16(g).Unmap().String() }

func group4(b []byte) groupAddr {
	g := groupAddr{10: 0xff, 11: 0xff}
	copy(g[12:], b[:4])
	return g
}

// is4 reports whether the address is IPv4.
func (g groupAddr) is4() bool { return g[0] == 0 }

// readGroup reads an address of 4 or 16 bytes. It reports whether that is multicast: 224.0.0.0/4 (RFC 1112) or ff00::/8 (RFC 4291).
func readGroup(b []byte, width int) (groupAddr, bool) {
	if width == 4 {
		return group4(b), b[0]>>4 == 0xe
	}
	return groupAddr(b[:16]), b[0] == 0xff
}

// isLinkScope reports whether the group is in 224.0.0.0/24, or is IPv6 with link scope or less, which includes solicited-node addresses.
// Hosts need not report such groups, so they are always flooded (RFC 4541 section 2.1.2 point 2 and section 3).
func (g groupAddr) isLinkScope() bool {
	if g.is4() {
		return g[12] == 224 && g[13] == 0 && g[14] == 0
	}
	return g[1]&0xf <= 2
}

// segmentKey is a VLAN and an address family, which is the scope of one querier.
type segmentKey uint32

func newSegmentKey(v VLAN, g groupAddr) segmentKey {
	if g.is4() {
		return segmentKey(v) << 1
	}
	return segmentKey(v)<<1 | 1
}

// String formats the key for error messages.
func (k segmentKey) String() string {
	return fmt.Sprintf("vlan %d.%d ipv%d", k>>13, k>>1&0xfff, 4+2*(k&1))
}

// IP protocol numbers (IANA).
const (
	protoHopByHop = 0
	protoIGMP     = 2
	protoICMPv6   = 58
	protoPIM      = 103
)

// packet holds the fields of a multicast IP packet that snooping needs.
type packet struct {
	dst      groupAddr
	src      groupAddr
	proto    uint8
	hopLimit uint8
	whole    bool   // not a fragment and not truncated
	alert    bool   // IPv6: carries the Router Alert option for MLD (RFC 2711)
	body     []byte // after the header and, for IPv6, the hop-by-hop options
}

// parsePacket parses the IP header of a multicast frame. ok is false unless the frame holds an IP packet whose group maps to the
// destination MAC (RFC 1112 section 6.4, RFC 2464 section 7). Other frames are flooded.
func parsePacket(f Frame) (p packet, vlan VLAN, ok bool) {
	etherType, vlan, off := f.header()
	if off == 0 {
		return p, 0, false
	}
	dst := f.dstBits()
	switch etherType {
	case EtherTypeIPv4:
		ok = p.parse4(f[off:]) && dst == 0x0100_5e00_0000|uint64(binary.BigEndian.Uint32(p.dst[12:])&0x7fffff)
	case EtherTypeIPv6:
		ok = p.parse6(f[off:]) && dst == 0x3333_0000_0000|uint64(binary.BigEndian.Uint32(p.dst[12:]))
	}
	return p, vlan, ok
}

// parse4 parses an IPv4 header (RFC 791 section 3.1) and reports whether it is valid and addressed to a group.
func (p *packet) parse4(b []byte) bool {
	if len(b) < 20 || b[0]>>4 != 4 {
		return false
	}
	header, total := int(b[0]&0xf)*4, int(binary.BigEndian.Uint16(b[2:]))
	if header < 20 || header > len(b) {
		return false
	}
	p.src = group4(b[12:])
	dst, ok := readGroup(b[16:], 4)
	p.dst = dst
	p.hopLimit, p.proto = b[8], b[9]
	const moreFragmentsAndOffset = 0x3fff
	p.whole = binary.BigEndian.Uint16(b[6:])&moreFragmentsAndOffset == 0 && total >= header && total <= len(b)
	p.body = b[header:]
	if p.whole {
		p.body = b[header:total]
	}
	return ok
}

// parse6 parses an IPv6 header (RFC 8200 section 3) with hop-by-hop options, and reports whether it is valid and addressed to a group. It
// does not look behind other extension headers, since MLD has none (RFC 3810 section 5).
func (p *packet) parse6(b []byte) bool {
	const header = 40
	if len(b) < header || b[0]>>4 != 6 {
		return false
	}
	p.src = groupAddr(b[8:24])
	dst, ok := readGroup(b[24:], 16)
	p.dst = dst
	p.proto, p.hopLimit = b[6], b[7]
	n := int(binary.BigEndian.Uint16(b[4:]))
	p.whole = n <= len(b)-header
	p.body = b[header:min(header+n, len(b))]
	if p.proto == protoHopByHop {
		p.hopByHop()
	}
	return ok
}

// hopByHop skips the hop-by-hop options (RFC 8200 section 4.3) and records a Router Alert. Malformed options clear p.whole.
//
//	next header (1) | length in 8 bytes, less one (1) | options: type (1), length (1), value ...
func (p *packet) hopByHop() {
	const pad1, routerAlert = 0, 5
	b := p.body
	if len(b) < 8 || len(b) < 8+8*int(b[1]) {
		p.whole = false
		return
	}
	options := b[2 : 8+8*int(b[1])]
	for len(options) > 0 {
		if options[0] == pad1 {
			options = options[1:]
			continue
		}
		if len(options) < 2 || len(options) < 2+int(options[1]) {
			p.whole = false
			return
		}
		value := options[2 : 2+int(options[1])]
		if options[0] == routerAlert && len(value) == 2 && value[0] == 0 && value[1] == 0 {
			p.alert = true
		}
		options = options[2+len(value):]
	}
	p.proto, p.body = b[0], b[8+8*int(b[1]):]
}

// pseudoSum returns the unfolded sum of the IPv6 pseudo-header (RFC 8200 section 8.1).
func (p *packet) pseudoSum(length int) uint64 {
	return inetsum.Add(inetsum.Add(uint64(length)+protoICMPv6, p.src[:]), p.dst[:])
}
