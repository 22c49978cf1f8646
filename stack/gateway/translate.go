package gateway

import (
	"encoding/binary"
	"net/netip"

	"weave.example/weave/internal/util/inetsum"
)

// end selects one of the two addresses of an IP packet.
type end int

const (
	source end = iota
	destination
)

// IP protocol numbers (IANA).
const (
	protoHopByHop, protoRouting, protoFragment, protoOptions = 0, 43, 44, 60
	protoICMP, protoICMPv6                                   = 1, 58
	protoTCP, protoUDP, protoDCCP, protoUDPLite              = 6, 17, 33, 136
)

// icmpLen is the length of the header before the packet that an ICMP error quotes.
const icmpLen = 8

// translate replaces one address of an IP packet from wire.CutIP, as basic NAT does (RFC 3022). In an ICMP error it also replaces the
// opposite address of the quoted packet. partial is set if the transport's checksum field has only the sum of the pseudo-header.
func translate(ip []byte, which end, to netip.Addr, partial bool) {
	proto, body := replace(ip, which, to, partial)
	if len(body) <= icmpLen || !isError(proto, body[0]) {
		return
	}
	quoted := body[icmpLen:]
	before := inetsum.Checksum(0, quoted)
	replace(quoted, destination-which, to, false)
	inetsum.Adjust(body[2:], uint64(before)+uint64(^inetsum.Checksum(0, quoted)))
}

// isError reports whether a protocol is ICMP and the type is that of an error.
func isError(proto, kind uint8) bool {
	const unreachable, timeExceeded, parameterProblem, firstInformational = 3, 11, 12, 128
	return proto == protoICMPv6 && kind < firstInformational ||
		proto == protoICMP && (kind == unreachable || kind == timeExceeded || kind == parameterProblem)
}

// replace replaces one address of a packet that may be truncated, and corrects the checksums that cover it. It returns the transport
// protocol and its bytes, of which a later fragment has none. It leaves a packet of the other family as it is.
func replace(ip []byte, which end, to netip.Addr, partial bool) (proto uint8, body []byte) {
	all := to.As16()
	next, at, header, version := all[:], 8, 40, byte(6)
	if to.Is4() {
		next, at, header, version = all[12:], 12, 20, 4
	}
	if len(ip) < header || ip[0]>>4 != version {
		return 0, nil
	}
	field := ip[at+int(which)*len(next):][:len(next)]
	change := inetsum.Change(field, next)
	if copy(field, next); to.Is4() {
		inetsum.Adjust(ip[10:], change)
	}
	switch proto, body = transport(ip); {
	case proto == protoTCP && len(body) >= 18 && partial:
		binary.BigEndian.PutUint16(body[16:], inetsum.Fold(uint64(binary.BigEndian.Uint16(body[16:]))+change))
	case proto == protoTCP && len(body) >= 18:
		inetsum.Adjust(body[16:], change)
	case proto == protoICMPv6 && len(body) >= 4:
		inetsum.Adjust(body[2:], change)
	case proto == protoDCCP && len(body) >= 8:
		inetsum.Adjust(body[6:], change)
	case (proto == protoUDP || proto == protoUDPLite) && len(body) >= 8 && body[6]|body[7] != 0: // zero means that there is no checksum
		if inetsum.Adjust(body[6:], change); body[6]|body[7] == 0 {
			body[6], body[7] = 0xff, 0xff
		}
	}
	return proto, body
}

// transport returns what follows the IP header and its extensions. body is nil in a later fragment, or if the headers are truncated.
func transport(ip []byte) (proto uint8, body []byte) {
	if ip[0]>>4 == 4 {
		header := int(ip[0]&15) * 4
		if header < 20 || header > len(ip) || binary.BigEndian.Uint16(ip[6:])&0x1fff != 0 {
			return ip[9], nil
		}
		return ip[9], ip[header:]
	}
	proto, body = ip[6], ip[40:]
	for proto == protoHopByHop || proto == protoRouting || proto == protoFragment || proto == protoOptions {
		size := 8
		if proto != protoFragment && len(body) > 1 {
			size += 8 * int(body[1])
		}
		if len(body) < size || proto == protoFragment && binary.BigEndian.Uint16(body[2:])>>3 != 0 {
			return proto, nil
		}
		proto, body = body[0], body[size:]
	}
	return proto, body
}
