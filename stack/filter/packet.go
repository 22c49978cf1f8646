package filter

import (
	"encoding/binary"
	"net/netip"
)

// kind classifies a frame for the order of evaluation in the package comment.
type kind uint8

const (
	kindOther    kind = iota // neither IP nor ARP
	kindPass                 // always passes: ARP, ND, MLD, IGMP
	kindTagged               // with a VLAN tag
	kindBroken               // IP with malformed or truncated headers
	kindFragment             // a fragment other than the first
	kindPacket               // a packet, or the first fragment of one
	kindICMPErr              // an ICMP error; packet.about is the flow that it quotes
)

// tuple identifies a flow in the direction of its first packet. For ICMP echo, sport is the identifier and dport is echoRequest or
// echoReply.
type tuple struct {
	src, dst     netip.Addr
	proto        uint8
	sport, dport uint16
}

const (
	echoRequest = 1
	echoReply   = 2
	echoNever   = 3 // matches no flow; the reverse of anything but a reply
)

// reverse returns the flow that a packet would be a reply to.
func (t tuple) reverse() tuple {
	r := tuple{src: t.dst, dst: t.src, proto: t.proto, sport: t.dport, dport: t.sport}
	if t.proto == protoICMP || t.proto == protoICMPv6 {
		r.sport, r.dport = t.sport, echoNever
		if t.dport == echoReply {
			r.dport = echoRequest
		}
	}
	return r
}

// packet holds the parsed headers of a frame.
type packet struct {
	kind       kind
	tuple      tuple
	about      tuple // for kindICMPErr
	first      bool  // the first fragment of several
	empty      bool  // it has less than two bytes of payload; as in nftables, it is no part of a flow
	fragmentID uint32
	flags      uint8  // TCP flags
	segment    uint16 // set by Filter.Judge, like size
	size       int    // of the frame
}

// TCP flags (RFC 9293, section 3.1).
const tcpFIN, tcpSYN, tcpRST, tcpPSH, tcpACK = 1, 2, 4, 8, 0x10

// opens reports whether the packet is the first segment of a TCP connection.
func (p *packet) opens() bool { return p.flags&(tcpFIN|tcpSYN|tcpRST|tcpACK) == tcpSYN }

// ends reports whether the packet has FIN or RST set.
func (p *packet) ends() bool { return p.flags&(tcpFIN|tcpRST) != 0 }

// begins reports whether an allowed packet starts a flow. Among ICMP messages only echo requests do, and FIN or RST never does.
func (p *packet) begins() bool {
	if t := &p.tuple; t.proto == protoICMP || t.proto == protoICMPv6 {
		return t.dport == echoRequest
	}
	return !p.ends() && !p.empty
}

// EtherTypes (IANA).
const (
	etherIPv4 = 0x0800
	etherARP  = 0x0806
	etherVLAN = 0x8100
	etherIPv6 = 0x86dd
	etherQinQ = 0x88a8
)

const etherLen = 14

// parse parses a frame's headers. It never panics; malformed input yields kindBroken.
func parse(frame []byte) packet {
	if len(frame) < etherLen {
		return packet{kind: kindBroken}
	}
	body := frame[etherLen:]
	switch binary.BigEndian.Uint16(frame[12:]) {
	case etherARP:
		return packet{kind: kindPass}
	case etherVLAN, etherQinQ:
		return packet{kind: kindTagged}
	case etherIPv4:
		return parse4(body)
	case etherIPv6:
		return parse6(body)
	}
	return packet{kind: kindOther}
}

// parse4 reads an IPv4 header (RFC 791, section 3.1).
func parse4(b []byte) packet {
	if len(b) < 20 || b[0]>>4 != 4 {
		return packet{kind: kindBroken}
	}
	header := int(b[0]&0xf) * 4
	if header < 20 || header > len(b) {
		return packet{kind: kindBroken}
	}
	p := packet{kind: kindPacket, tuple: tuple{
		src: netip.AddrFrom4([4]byte(b[12:16])), dst: netip.AddrFrom4([4]byte(b[16:20])), proto: b[9],
	}}
	const moreFragments, offset = 0x2000, 0x1fff
	cut := binary.BigEndian.Uint16(b[6:])
	p.fragmentID = uint32(binary.BigEndian.Uint16(b[4:]))
	if cut&offset != 0 {
		p.kind = kindFragment
		return p
	}
	p.first = cut&moreFragments != 0
	p.upper(b[header:])
	return p
}

// maxExtensions limits the IPv6 extension headers that are parsed. No legitimate packet has as many.
const maxExtensions = 16

// parse6 reads an IPv6 header and the extension headers behind it (RFC 8200, sections 3 and 4; RFC 4302, section 2.2).
func parse6(b []byte) packet {
	if len(b) < 40 || b[0]>>4 != 6 {
		return packet{kind: kindBroken}
	}
	p := packet{kind: kindPacket, tuple: tuple{src: netip.AddrFrom16([16]byte(b[8:24])), dst: netip.AddrFrom16([16]byte(b[24:40]))}}
	next := b[6]
	b = b[40:]
	for range maxExtensions {
		size := 0
		switch next {
		case 0, 43, 60: // hop-by-hop, routing, destination options
			if len(b) >= 8 {
				size = 8 + 8*int(b[1])
			}
		case 51: // authentication
			if len(b) >= 8 {
				size = 8 + 4*int(b[1])
			}
		case 44: // fragment
			if len(b) >= 8 {
				size = 8
				cut := binary.BigEndian.Uint16(b[2:])
				p.fragmentID = binary.BigEndian.Uint32(b[4:])
				p.first = cut&1 != 0
				if cut&0xfff8 != 0 {
					p.kind, p.tuple.proto = kindFragment, b[0]
					return p
				}
			}
		default:
			p.tuple.proto = next
			p.upper(b)
			return p
		}
		if size == 0 || size > len(b) {
			break
		}
		next, b = b[0], b[size:]
	}
	return packet{kind: kindBroken}
}

// upper parses the header after the IP headers.
func (p *packet) upper(b []byte) {
	t := &p.tuple
	p.empty = len(b) < 2
	switch t.proto {
	case protoTCP, protoUDP, protoSCTP:
		if len(b) < 4 {
			p.kind = kindBroken
			return
		}
		t.sport, t.dport = binary.BigEndian.Uint16(b), binary.BigEndian.Uint16(b[2:])
		if t.proto == protoTCP && len(b) > 13 {
			p.flags = b[13]
		}
	case protoIGMP:
		if t.src.Is4() {
			p.kind = kindPass
		}
	case protoICMP, protoICMPv6:
		p.icmp(b)
	}
}

// icmp parses an ICMP message (RFC 792, RFC 4443, RFC 4861, RFC 3810).
func (p *packet) icmp(b []byte) {
	if len(b) < 8 {
		return // truncated: treated like any other protocol
	}
	v6 := p.tuple.src.Is6()
	if v6 != (p.tuple.proto == protoICMPv6) {
		return // the other family's ICMP: treated like any other protocol
	}
	kind := b[0]
	switch {
	case !v6 && kind == 8, v6 && kind == 128:
		p.tuple.sport, p.tuple.dport = binary.BigEndian.Uint16(b[4:]), echoRequest
	case !v6 && kind == 0, v6 && kind == 129:
		p.tuple.sport, p.tuple.dport = binary.BigEndian.Uint16(b[4:]), echoReply
	case !v6 && (kind == 3 || kind == 11 || kind == 12), v6 && kind >= 1 && kind <= 4:
		p.kind, p.about = kindICMPErr, parseAbout(b[8:], v6)
	case v6 && (kind >= 130 && kind <= 137 || kind == 143):
		p.kind = kindPass
	}
}

// parseAbout parses the packet quoted in an ICMP error. Like the nftables rules, it does not skip IP options or extension headers.
func parseAbout(b []byte, v6 bool) tuple {
	var t tuple
	switch {
	case !v6 && len(b) >= 20 && b[0] == 0x45:
		t = tuple{src: netip.AddrFrom4([4]byte(b[12:16])), dst: netip.AddrFrom4([4]byte(b[16:20])), proto: b[9]}
		b = b[20:]
	case v6 && len(b) >= 40 && b[0]>>4 == 6:
		t = tuple{src: netip.AddrFrom16([16]byte(b[8:24])), dst: netip.AddrFrom16([16]byte(b[24:40])), proto: b[6]}
		b = b[40:]
	default:
		return t
	}
	switch {
	case hasPorts(t.proto) && len(b) >= 4:
		t.sport, t.dport = binary.BigEndian.Uint16(b), binary.BigEndian.Uint16(b[2:])
	case t.proto == protoICMP && echoes(b, 8), t.proto == protoICMPv6 && echoes(b, 128):
		t.sport, t.dport = binary.BigEndian.Uint16(b[4:]), echoRequest
	case t.proto == protoICMP && echoes(b, 0), t.proto == protoICMPv6 && echoes(b, 129):
		t.sport, t.dport = binary.BigEndian.Uint16(b[4:]), echoReply
	}
	return t
}

// echoes reports whether an ICMP message has this type and is long enough for an identifier.
func echoes(b []byte, kind byte) bool { return len(b) >= 6 && b[0] == kind }
