package wire

import (
	"bytes"
	"encoding/binary"

	"weave.example/weave/internal/util/inetsum"
)

// Lengths and fields of IP and TCP headers without options (RFC 791, RFC 8200, RFC 9293).
const (
	ipv4Len, ipv6Len, tcpLen = 20, 40, 20
	dontFragment             = 0x4000
)

// CutIP returns the IP packet at the start of a stock WireGuard plaintext, without the padding. ok is false if there is no whole packet.
func CutIP(plain []byte) (ip []byte, ok bool) {
	var size, least int
	switch {
	case len(plain) >= ipv4Len && plain[0]>>4 == 4:
		size, least = int(binary.BigEndian.Uint16(plain[2:])), max(int(plain[0]&15)*4, ipv4Len)
	case len(plain) >= ipv6Len && plain[0]>>4 == 6:
		size = ipv6Len + int(binary.BigEndian.Uint16(plain[4:]))
	default:
		return nil, false
	}
	if size < least || size > min(len(plain), maxIP) {
		return nil, false
	}
	return plain[:size], true
}

// Merger turns IP packets from CutIP into the packets of a TAP. It merges consecutive segments of a TCP stream into a super-frame, as the
// kernel's GRO does. The zero value is ready for use. It is not safe for concurrent use.
type Merger struct {
	buf     []byte // the virtio-net header, an Ethernet header and the IP packet
	l4, end int    // offsets of the TCP header and the payload in the IP packet; 0 if nothing may follow
	segment int    // bytes of payload in the first segment
	count   int    // segments so far
}

// Start begins a new packet with a copy of ip.
func (m *Merger) Start(ip []byte) {
	if m.buf == nil {
		m.buf = make([]byte, minPacket, MaxPacket)
	}
	m.buf, m.count = append(m.buf[:minPacket], ip...), 1
	m.l4, m.end = dataSegment(ip)
	m.segment = len(ip) - m.end
}

// Extend appends the payload of ip if that is the stream's next segment, and reports whether it did.
func (m *Merger) Extend(ip []byte) bool {
	if m.end == 0 {
		return false
	}
	l4, end := dataSegment(ip)
	had, payload := m.buf[minPacket:], len(ip)-end
	if l4 != m.l4 || end != m.end || payload > m.segment || len(had)+payload > maxIP {
		return false
	}
	first, next := had[l4:end], ip[l4:end]
	if first[tcpFlags]&tcpPSH != 0 || len(had)-end != m.count*m.segment { // the last segment was pushed or short
		return false
	}
	if binary.BigEndian.Uint32(next[tcpSeq:])-binary.BigEndian.Uint32(first[tcpSeq:]) != uint32(len(had)-end) || !sameIP(had, ip, l4) || !sameTCP(first, next) {
		return false
	}
	if m.count == 1 && !validTCP(had, l4) || !validTCP(ip, l4) { // a new checksum must not cover up corruption
		return false
	}
	first[tcpFlags] = next[tcpFlags]
	m.buf, m.count = append(m.buf, ip[end:]...), m.count+1
	return true
}

// Take ends the packet and returns it. The caller fills in the Ethernet addresses. The packet is valid until the next Start.
func (m *Merger) Take() []byte {
	ip := m.buf[minPacket:]
	var v vnet
	ether, gso := uint16(etherIPv4), uint8(gsoTCPv4)
	if ip[0]>>4 == 6 {
		ether, gso = etherIPv6, gsoTCPv6
	}
	if m.count > 1 {
		v = vnet{
			flags: vnetNeedsCsum, gsoType: gso, hdrLen: uint16(EthernetLen + m.end), gsoSize: uint16(m.segment),
			csumStart: uint16(EthernetLen + m.l4), csumOffset: tcpCsum,
		}
		if ether == etherIPv6 {
			binary.BigEndian.PutUint16(ip[4:], uint16(len(ip)-ipv6Len))
		} else {
			binary.BigEndian.PutUint16(ip[2:], uint16(len(ip)))
			binary.BigEndian.PutUint16(ip[10:], 0)
			binary.BigEndian.PutUint16(ip[10:], inetsum.Checksum(0, ip[:ipv4Len]))
		}
		binary.BigEndian.PutUint16(ip[m.l4+tcpCsum:], inetsum.Fold(pseudoTCP(ip, m.l4)))
	}
	v.put(m.buf)
	binary.BigEndian.PutUint16(m.buf[minPacket-2:], ether)
	m.end = 0
	return m.buf
}

// dataSegment returns the offsets of the TCP header and the payload in an IP packet. Both are 0 unless it is an ordinary segment with
// data: without IP options, not to be fragmented, and with no flags but ACK and PSH.
func dataSegment(ip []byte) (l4, end int) {
	switch {
	case ip[0] == 0x45 && ip[9] == protoTCP && binary.BigEndian.Uint16(ip[6:]) == dontFragment:
		l4 = ipv4Len
	case ip[0]>>4 == 6 && ip[6] == protoTCP:
		l4 = ipv6Len
	default:
		return 0, 0
	}
	if len(ip) < l4+tcpLen || ip[l4+tcpFlags]&^tcpPSH != tcpACK {
		return 0, 0
	}
	if end = l4 + int(ip[l4+tcpDataOffset]>>4)*4; end < l4+tcpLen || end >= len(ip) {
		return 0, 0
	}
	return l4, end
}

// sameIP reports whether two IP headers of l4 bytes differ only in length, identification and checksum.
func sameIP(a, b []byte, l4 int) bool {
	if l4 == ipv6Len {
		return bytes.Equal(a[:4], b[:4]) && bytes.Equal(a[6:ipv6Len], b[6:ipv6Len])
	}
	return a[1] == b[1] && a[8] == b[8] && bytes.Equal(a[12:ipv4Len], b[12:ipv4Len])
}

// sameTCP reports whether two TCP headers differ only in sequence number, flags and checksum.
func sameTCP(a, b []byte) bool {
	return bytes.Equal(a[:tcpSeq], b[:tcpSeq]) && bytes.Equal(a[tcpAckAt:tcpFlags], b[tcpAckAt:tcpFlags]) &&
		bytes.Equal(a[tcpFlags+1:tcpCsum], b[tcpFlags+1:tcpCsum]) && bytes.Equal(a[tcpCsum+2:], b[tcpCsum+2:])
}

// pseudoTCP returns the sum of the pseudo-header of a TCP packet. In both IP versions the addresses end the header.
func pseudoTCP(ip []byte, l4 int) uint64 {
	addresses := ip[12:ipv4Len]
	if l4 == ipv6Len {
		addresses = ip[8:ipv6Len]
	}
	return inetsum.Add(protoTCP+uint64(len(ip)-l4), addresses)
}

func validTCP(ip []byte, l4 int) bool {
	return inetsum.Fold(inetsum.Add(pseudoTCP(ip, l4), ip[l4:])) == 0xffff
}
