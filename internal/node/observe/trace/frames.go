package trace

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/net/bpf"
	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/node/observe/trace/diagnosis"
)

const (
	ethernetLen = 14
	arpLen      = 28
	snapLen     = 128 // holds an ICMPv6 error with the headers that it quotes
)

var big = binary.BigEndian

// flow identifies a probe.
type flow struct {
	from, to netip.Addr
	service  diagnosis.Service
	mark     uint16
}

// frameKind is what a frame has to do with a flow.
type frameKind int

const (
	unrelated frameKind = iota
	request
	answer
	rejection // a TCP reset or an ICMP error
)

// filter returns a program that accepts the flow's frames, ICMP errors, and address resolution for some neighbours. It
// keeps other traffic from filling the socket's queue; classify decides.
func (f flow) filter(neighbours ...netip.Addr) []unix.SockFilter {
	type field struct{ offset, size, value uint32 }
	var program []bpf.Instruction
	accept := func(fields ...field) { // if all match
		for i, m := range fields {
			program = append(program,
				bpf.LoadAbsolute{Off: m.offset, Size: int(m.size)},
				bpf.JumpIf{Cond: bpf.JumpEqual, Val: m.value, SkipFalse: uint8(2*(len(fields)-i) - 1)})
		}
		program = append(program, bpf.RetConstant{Val: snapLen})
	}
	family, protocolAt, payload := field{12, 2, unix.ETH_P_IP}, uint32(ethernetLen+9), uint32(ethernetLen+ipv4.HeaderLen)
	if f.to.Is6() {
		family.value, protocolAt, payload = unix.ETH_P_IPV6, ethernetLen+6, ethernetLen+ipv6.HeaderLen
	}
	isICMP, mark := field{protocolAt, 1, uint32(icmpOf(f.to))}, uint32(f.mark)
	if f.service.Protocol == diagnosis.ICMP {
		accept(family, isICMP, field{payload + 4, 2, mark})
	} else {
		accept(family, field{protocolAt, 1, uint32(f.service.Protocol)}, field{payload, 4, mark<<16 | uint32(f.service.Port)})
		accept(family, field{protocolAt, 1, uint32(f.service.Protocol)}, field{payload, 4, uint32(f.service.Port)<<16 | mark})
	}
	accept(family, isICMP, field{payload, 1, uint32(unreachableOf(f.to))})
	for _, a := range neighbours {
		if a.Is4() { // as the sender
			accept(field{12, 2, unix.ETH_P_ARP}, field{ethernetLen + 14, 4, big.Uint32(a.AsSlice())})
		} else if a.Is6() { // as the target
			accept(family, isICMP, field{payload + 20, 4, big.Uint32(a.AsSlice()[12:])})
		}
	}
	raw, _ := bpf.Assemble(append(program, bpf.RetConstant{})) // fails only for other sizes of fields
	filter := make([]unix.SockFilter, len(raw))
	for i, r := range raw {
		filter[i] = unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K}
	}
	return filter
}

func unreachableOf(a netip.Addr) byte {
	if a.Is4() {
		return byte(ipv4.ICMPTypeDestinationUnreachable)
	}
	return byte(ipv6.ICMPTypeDestinationUnreachable)
}

// packet is an IP packet with at least eight bytes of payload, or else the zero value.
type packet struct {
	from, to netip.Addr
	protocol uint8 // diagnosis.ICMP in both families
	payload  []byte
}

func parsePacket(b []byte) packet {
	switch {
	case len(b) >= ipv4.HeaderLen+8 && b[0] == 0x45: // probes and their answers have no options
		return packet{netip.AddrFrom4([4]byte(b[12:])), netip.AddrFrom4([4]byte(b[16:])), b[9], b[ipv4.HeaderLen:]}
	case len(b) >= ipv6.HeaderLen+8 && b[0]>>4 == 6:
		p := packet{netip.AddrFrom16([16]byte(b[8:])), netip.AddrFrom16([16]byte(b[24:])), b[6], b[ipv6.HeaderLen:]}
		if p.protocol == unix.IPPROTO_ICMPV6 {
			p.protocol = diagnosis.ICMP
		}
		return p
	}
	return packet{}
}

func parseFrame(frame []byte) packet {
	if len(frame) < ethernetLen || big.Uint16(frame[12:]) != unix.ETH_P_IP && big.Uint16(frame[12:]) != unix.ETH_P_IPV6 {
		return packet{}
	}
	return parsePacket(frame[ethernetLen:])
}

func (f flow) classify(frame []byte) frameKind {
	p := parseFrame(frame)
	if p.protocol == diagnosis.ICMP && p.payload[0] == unreachableOf(f.to) && f.direction(parsePacket(p.payload[8:])) == request {
		return rejection
	}
	const flagsAt, reset = 13, 4
	kind := f.direction(p)
	if kind == answer && p.protocol == diagnosis.TCP && len(p.payload) > flagsAt && p.payload[flagsAt]&reset != 0 {
		return rejection
	}
	return kind
}

// direction returns request or answer for a packet of the flow.
func (f flow) direction(p packet) frameKind {
	if p.protocol != f.service.Protocol {
		return unrelated
	}
	forth, back := p.from == f.from && p.to == f.to, p.from == f.to && p.to == f.from
	first, second := big.Uint16(p.payload), big.Uint16(p.payload[2:])
	if p.protocol == diagnosis.ICMP {
		ours := big.Uint16(p.payload[4:]) == f.mark
		forth, back = forth && ours, back && ours
	} else {
		forth, back = forth && first == f.mark && second == f.service.Port, back && first == f.service.Port && second == f.mark
	}
	switch {
	case forth:
		return request
	case back:
		return answer
	}
	return unrelated
}

// claimed returns the address that an ARP reply or a neighbour advertisement claims, or the zero Addr.
func claimed(frame []byte) netip.Addr {
	const reply = 2
	if len(frame) >= ethernetLen+arpLen && big.Uint16(frame[12:]) == unix.ETH_P_ARP && big.Uint16(frame[ethernetLen+6:]) == reply {
		return netip.AddrFrom4([4]byte(frame[ethernetLen+14:]))
	}
	return targetOf(frame, ipv6.ICMPTypeNeighborAdvertisement)
}

// solicited returns the address that an ARP request or a neighbour solicitation asks for, or the zero Addr.
func solicited(frame []byte) netip.Addr {
	const question = 1
	if len(frame) >= ethernetLen+arpLen && big.Uint16(frame[12:]) == unix.ETH_P_ARP && big.Uint16(frame[ethernetLen+6:]) == question {
		return netip.AddrFrom4([4]byte(frame[ethernetLen+24:]))
	}
	return targetOf(frame, ipv6.ICMPTypeNeighborSolicitation)
}

// targetOf returns the target of a neighbour discovery message of one type, or the zero Addr.
func targetOf(frame []byte, kind ipv6.ICMPType) netip.Addr {
	if p := parseFrame(frame); p.protocol == diagnosis.ICMP && len(p.payload) >= 24 && p.payload[0] == byte(kind) {
		return netip.AddrFrom16([16]byte(p.payload[8:]))
	}
	return netip.Addr{}
}

// solicitation returns the frame that asks who has target: an ARP request (RFC 826) or a neighbour solicitation (RFC 4861).
func solicitation(mac net.HardwareAddr, own, target netip.Addr) []byte {
	if target.Is4() {
		return slices.Concat([]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}, mac, []byte{8, 6},
			[]byte{0, 1, 8, 0, 6, 4, 0, 1}, mac, own.AsSlice(), make([]byte, 6), target.AsSlice())
	}
	group := slices.Concat([]byte{0xff, 2}, make([]byte, 9), []byte{1, 0xff}, target.AsSlice()[13:])
	m := icmp.Message{Type: ipv6.ICMPTypeNeighborSolicitation, Body: &icmp.RawBody{Data: slices.Concat(make([]byte, 4), target.AsSlice(), []byte{1, 1}, mac)}}
	body, _ := m.Marshal(icmp.IPv6PseudoHeader(own.AsSlice(), group)) // fails only for other types
	return slices.Concat([]byte{0x33, 0x33}, group[12:], mac, []byte{0x86, 0xdd},
		[]byte{0x60, 0, 0, 0, 0, byte(len(body)), unix.IPPROTO_ICMPV6, 255}, own.AsSlice(), group, body)
}
