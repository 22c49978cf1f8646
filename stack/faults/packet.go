package faults

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"gvisor.dev/gvisor/pkg/tcpip/header"
)

// IP protocols that a Match can name.
const (
	ICMP = 1 // includes ICMPv6
	TCP  = 6
	UDP  = 17
)

// A Match selects frames. Fields that are zero select all.
type Match struct {
	Protocol uint8
	Port     uint16 // the source or the destination, so that both directions of a connection match
}

func (m Match) selects(p packet) bool {
	if m.Protocol != 0 && m.Protocol != p.protocol {
		return false
	}
	return m.Port == 0 || (p.protocol == TCP || p.protocol == UDP) && len(p.transport) >= 4 &&
		(binary.BigEndian.Uint16(p.transport) == m.Port || binary.BigEndian.Uint16(p.transport[2:]) == m.Port)
}

// A packet is the IP packet in a frame. It is zero for other frames.
type packet struct {
	protocol uint8
	src, dst netip.Addr
	// transport is the transport header with its data. Only a packet's first fragment has it.
	transport []byte
}

func parse(frame []byte) (p packet) {
	b := frame[header.EthernetMinimumSize:]
	switch header.Ethernet(frame).Type() {
	case header.IPv4ProtocolNumber:
		if ip := header.IPv4(b); ip.IsValid(len(b)) {
			p = packet{protocol: ip.Protocol(), src: ip.SourceAddress(), dst: ip.DestinationAddress()}
			if ip.FragmentOffset() == 0 {
				p.transport = ip.Payload()
			}
		}
	case header.IPv6ProtocolNumber:
		if ip := header.IPv6(b); ip.IsValid(len(b)) {
			p = packet{ip.NextHeader(), ip.SourceAddress(), ip.DestinationAddress(), ip.Payload()}
			if fragment := header.IPv6Fragment(p.transport); p.protocol == header.IPv6FragmentHeader && fragment.IsValid() {
				if p.protocol, p.transport = fragment.NextHeader(), nil; fragment.FragmentOffset() == 0 {
					p.transport = fragment.Payload()
				}
			}
			if p.protocol == uint8(header.ICMPv6ProtocolNumber) {
				p.protocol = ICMP
			}
		}
	}
	return p
}

// resettable reports whether the packet is a TCP segment other than a reset.
func (p packet) resettable() bool {
	return p.protocol == TCP && len(p.transport) >= header.TCPMinimumSize && !header.TCP(p.transport).Flags().Contains(header.TCPFlagRst)
}

// resets returns the two frames that end the connection of a resettable frame: one for its receiver, and one for its sender.
func resets(frame []byte) (forth, back []byte) {
	p := parse(frame)
	tcp := header.TCP(p.transport)
	answer := header.TCPFields{SrcPort: tcp.DestinationPort(), DstPort: tcp.SourcePort(), SeqNum: tcp.AckNumber(), Flags: header.TCPFlagRst}
	if !tcp.Flags().Contains(header.TCPFlagAck) { // a SYN, which is refused
		answer.SeqNum, answer.AckNum, answer.Flags = 0, tcp.SequenceNumber()+1, header.TCPFlagRst|header.TCPFlagAck
	}
	onward := header.TCPFields{SrcPort: tcp.SourcePort(), DstPort: tcp.DestinationPort(), SeqNum: tcp.SequenceNumber(), Flags: header.TCPFlagRst}
	return tcpFrame(frame[:14], p.src, p.dst, onward), tcpFrame(slices.Concat(frame[6:12], frame[:6], frame[12:14]), p.dst, p.src, answer)
}

// tcpFrame returns a frame with a TCP segment that has no data.
func tcpFrame(ethernet []byte, src, dst netip.Addr, fields header.TCPFields) []byte {
	const size, hops = header.TCPMinimumSize, 64
	tcp := make(header.TCP, size)
	fields.DataOffset = size
	tcp.Encode(&fields)
	tcp.SetChecksum(^tcp.CalculateChecksum(header.PseudoHeaderChecksum(TCP, src, dst, size)))
	if src.Is6() {
		ip := make(header.IPv6, header.IPv6MinimumSize)
		ip.Encode(&header.IPv6Fields{PayloadLength: size, TransportProtocol: TCP, HopLimit: hops, SrcAddr: src, DstAddr: dst})
		return slices.Concat[[]byte](ethernet, ip, tcp)
	}
	ip := make(header.IPv4, header.IPv4MinimumSize)
	ip.Encode(&header.IPv4Fields{TotalLength: header.IPv4MinimumSize + size, TTL: hops, Protocol: TCP, SrcAddr: src, DstAddr: dst})
	ip.SetChecksum(^ip.CalculateChecksum())
	return slices.Concat[[]byte](ethernet, ip, tcp)
}
