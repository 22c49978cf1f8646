package stack

import (
	"encoding/binary"

	"weave.example/weave/internal/util/inetsum"
)

// Offsets and values in the TCP header (RFC 9293, sections 3.1 and 3.2).
const (
	tcpLen       = 20
	tcpFlags     = 13
	tcpSYN       = 2
	tcpSum       = 16
	tcpEnd       = 0 // End of Option List
	tcpNothing   = 1 // No-Operation, one byte long
	tcpMSS       = 2
	tcpMSSLen    = 4
	fixedHeaders = tcpLen // the MSS excludes this and the IP header (RFC 6691)
)

// OpensTCP reports whether a frame holds a TCP SYN or SYN-ACK.
func OpensTCP(f Frame) bool { return synOf(f) != nil }

// synOf returns a SYN segment from its TCP header on, or nil for other frames. It does not look behind IPv6 extension headers.
func synOf(f Frame) []byte {
	p := f.Payload()
	at := 0
	switch f.EtherType() {
	case EtherTypeIPv4:
		if len(p) < ipv4Len || p[9] != protoTCP || binary.BigEndian.Uint16(p[6:])&fragmentOffset != 0 {
			return nil
		}
		if at = int(p[0]&15) * 4; at < ipv4Len {
			return nil
		}
	case EtherTypeIPv6:
		if len(p) < ipv6Len || p[6] != protoTCP {
			return nil
		}
		at = ipv6Len
	default:
		return nil
	}
	if len(p) < at+tcpLen || p[at+tcpFlags]&tcpSYN == 0 {
		return nil
	}
	return p[at:]
}

// ClampMSS lowers the MSS option of a SYN in place, to fit packets of mtu bytes, and reports whether it changed the frame. The TCP checksum
// must be complete; ClampMSS updates it.
func ClampMSS(f Frame, mtu int) bool {
	h := synOf(f)
	if h == nil {
		return false
	}
	most := mtu - ipv4Len - fixedHeaders
	if f.EtherType() == EtherTypeIPv6 {
		most = mtu - ipv6Len - fixedHeaders
	}
	options := h[tcpLen:min(max(int(h[tcpDataOffset]>>4)*4, tcpLen), len(h))]
	at := tcpLen
	for len(options) >= tcpMSSLen && options[0] != tcpEnd {
		n := 1
		if options[0] != tcpNothing {
			n = int(options[1])
		}
		if options[0] == tcpMSS && n == tcpMSSLen {
			return lower(h, at+2, most)
		}
		if n < 1 || n > len(options) || options[0] != tcpNothing && n < 2 {
			return false
		}
		options, at = options[n:], at+n
	}
	return false
}

// lower reduces the 16-bit value at an offset in a TCP header to at most to, and updates the checksum (RFC 1624, equation 3).
func lower(h []byte, at, to int) bool {
	was := binary.BigEndian.Uint16(h[at:])
	if to <= 0 || int(was) <= to {
		return false
	}
	binary.BigEndian.PutUint16(h[at:], uint16(to))
	old, fresh := was, uint16(to)
	if at%2 == 1 { // the checksum adds 16-bit words at even offsets
		old, fresh = old<<8|old>>8, fresh<<8|fresh>>8
	}
	inetsum.Adjust(h[tcpSum:], uint64(^old)+uint64(fresh))
	return true
}
