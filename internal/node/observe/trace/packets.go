package trace

import (
	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/checksum"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"weave.example/weave/internal/node/observe/trace/diagnosis"
)

const hopLimit = 64

// headerLen returns the length of the flow's IP headers.
func (f flow) headerLen() int {
	if f.to.Is4() {
		return ipv4.HeaderLen
	}
	return ipv6.HeaderLen
}

// echoMessage returns the echo request for an IP packet of size bytes. The size is also its sequence number.
func (f flow) echoMessage(size int) []byte {
	data := make([]byte, max(size-f.headerLen()-8, 0))
	copy(data, probeText)
	m, pseudo := icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{ID: int(f.mark), Seq: size, Data: data}}, []byte(nil)
	if f.to.Is6() {
		m.Type, pseudo = ipv6.ICMPTypeEchoRequest, icmp.IPv6PseudoHeader(f.from.AsSlice(), f.to.AsSlice())
	}
	message, _ := m.Marshal(pseudo) // fails only for other types
	return message
}

// tcpPacket returns an IP packet with a TCP segment without data.
func (f flow) tcpPacket(flags header.TCPFlags, seq, ack uint32) []byte {
	h := make(header.TCP, header.TCPMinimumSize)
	h.Encode(&header.TCPFields{
		SrcPort: f.mark, DstPort: f.service.Port, SeqNum: seq, AckNum: ack, DataOffset: header.TCPMinimumSize, Flags: flags, WindowSize: 0xffff,
	})
	h.SetChecksum(f.checksum(h))
	return f.ipPacket(diagnosis.TCP, h)
}

// udpPacket returns an IP packet with the probe's datagram.
func (f flow) udpPacket() []byte {
	h := append(make(header.UDP, header.UDPMinimumSize), probeText...)
	h.Encode(&header.UDPFields{SrcPort: f.mark, DstPort: f.service.Port, Length: uint16(len(h))})
	if h.SetChecksum(f.checksum(h)); h.Checksum() == 0 { // zero would mean none
		h.SetChecksum(0xffff)
	}
	return f.ipPacket(diagnosis.UDP, h)
}

// checksum returns the checksum for a segment or datagram that has none yet.
func (f flow) checksum(payload []byte) uint16 {
	return ^checksum.Checksum(payload, header.PseudoHeaderChecksum(tcpip.TransportProtocolNumber(f.service.Protocol), f.from, f.to, uint16(len(payload))))
}

// ipPacket returns an IP packet that must not be fragmented.
func (f flow) ipPacket(protocol uint8, payload []byte) []byte {
	b := append(make([]byte, f.headerLen()), payload...)
	if f.to.Is6() {
		header.IPv6(b).Encode(&header.IPv6Fields{
			PayloadLength: uint16(len(payload)), TransportProtocol: tcpip.TransportProtocolNumber(protocol), HopLimit: hopLimit, SrcAddr: f.from, DstAddr: f.to,
		})
		return b
	}
	h := header.IPv4(b)
	h.Encode(&header.IPv4Fields{TotalLength: uint16(len(b)), Flags: header.IPv4FlagDontFragment, TTL: hopLimit, Protocol: protocol, SrcAddr: f.from, DstAddr: f.to})
	h.SetChecksum(^h.CalculateChecksum())
	return b
}
