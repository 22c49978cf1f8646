package queries

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/inetsum"
)

const ipv4Size, ipv6Size, udpSize, tcpSize = 20, 40, 8, 20

// parse fills m from an IP packet. It reports false for a packet that is cut short, or has IPv6 extension headers.
func (m *Query) parse(p []byte) bool {
	var addrs []byte
	var proto byte
	switch {
	case len(p) >= ipv4Size && p[0]>>4 == 4:
		addrs, proto, p = p[12:20], p[9], p[min(int(p[0]&0x0f)*4, len(p)):]
	case len(p) >= ipv6Size && p[0]>>4 == 6:
		addrs, proto, p = p[8:40], p[6], p[ipv6Size:]
	}
	if addrs == nil || len(p) < udpSize {
		return false
	}
	from, _ := netip.AddrFromSlice(addrs[:len(addrs)/2])
	to, _ := netip.AddrFromSlice(addrs[len(addrs)/2:])
	m.From, m.To = netip.AddrPortFrom(from, binary.BigEndian.Uint16(p)), netip.AddrPortFrom(to, binary.BigEndian.Uint16(p[2:]))
	if m.Stream = proto == unix.IPPROTO_TCP; m.Stream {
		m.sequence = binary.BigEndian.Uint32(p[4:])
		return true
	}
	m.Message = p[udpSize:]
	return proto == unix.IPPROTO_UDP && int(binary.BigEndian.Uint16(p[4:])) == len(p)
}

// datagram returns a UDP packet for a raw socket.
func datagram(from, to netip.AddrPort, payload []byte) []byte {
	const checksumAt = 6
	udp := append(make([]byte, udpSize), payload...)
	binary.BigEndian.PutUint16(udp[4:], uint16(len(udp)))
	return ipPacket(from, to, unix.IPPROTO_UDP, udp, checksumAt)
}

// reset returns the packet that refuses a connection (RFC 9293, section 3.10.7.1), for a raw socket.
func reset(m Query) []byte {
	const checksumAt = 16
	tcp := make([]byte, tcpSize)
	binary.BigEndian.PutUint32(tcp[8:], m.sequence+1)
	tcp[12] = tcpSize / 4 << 4
	tcp[13] = rst | ack
	return ipPacket(m.To, m.From, unix.IPPROTO_TCP, tcp, checksumAt)
}

// ipPacket returns a packet with a UDP or TCP segment, whose ports and checksum it sets. A raw socket completes the IPv4 header.
func ipPacket(from, to netip.AddrPort, proto byte, segment []byte, checksumAt int) []byte {
	const hops = 64
	size := uint16(len(segment))
	addrs := slices.Concat(from.Addr().AsSlice(), to.Addr().AsSlice())
	header := []byte{0x45, 0, 0, 0, 0, 0, 0, 0, hops, proto, 0, 0}
	if to.Addr().Is6() {
		header = []byte{0x60, 0, 0, 0, byte(size >> 8), byte(size), proto, hops}
	}
	p := slices.Concat(header, addrs, segment)
	segment = p[len(p)-int(size):]
	binary.BigEndian.PutUint16(segment, from.Port())
	binary.BigEndian.PutUint16(segment[2:], to.Port())
	pseudo := uint64(proto) + uint64(size) // with the addresses, the pseudo-header of RFC 768 and 8200
	binary.BigEndian.PutUint16(segment[checksumAt:], inetsum.NonZero(pseudo, p[len(header):]))
	return p
}
