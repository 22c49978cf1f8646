package pcapfilter

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/net/bpf"
)

// Offsets in a frame.
const (
	networkAt   = 14             // the header after Ethernet's
	transportV6 = networkAt + 40 // the header after IPv6's
)

var (
	etherTypes  = map[string]uint32{"ip": 0x0800, "arp": 0x0806, "rarp": 0x8035, "ip6": 0x86dd}
	ipProtocols = map[string]uint32{"icmp": 1, "igmp": 2, "tcp": 6, "udp": 17, "icmp6": 58, "sctp": 132}
)

func load(offset uint32, size int) []bpf.Instruction {
	return []bpf.Instruction{bpf.LoadAbsolute{Off: offset, Size: size}}
}

func equals(offset uint32, size int, value uint32) condition {
	return test{code: load(offset, size), is: bpf.JumpEqual, value: value}
}

func etherType(number uint32) condition { return equals(12, 2, number) }

func network(name string) condition { return etherType(etherTypes[name]) }

func protocolV4(number uint32) condition { return allOf{network("ip"), equals(networkAt+9, 1, number)} }

// protocolV6 also looks behind a fragment header.
func protocolV6(number uint32) condition {
	const fragment = 44
	return allOf{network("ip6"), anyOf{nextHeader(number), allOf{nextHeader(fragment), equals(transportV6, 1, number)}}}
}

func nextHeader(number uint32) condition { return equals(networkAt+6, 1, number) }

// firstFragment matches the IPv4 packets that have a transport header.
func firstFragment() condition {
	return test{code: load(networkAt+6, 2), is: bpf.JumpBitsNotSet, value: 0x1fff}
}

// protocol returns the condition that a protocol's name stands for, or nil.
func protocol(name string) condition {
	number := ipProtocols[name]
	switch {
	case etherTypes[name] != 0:
		return network(name)
	case number == 0:
		return nil
	case name == "icmp", name == "igmp":
		return protocolV4(number)
	case name == "icmp6":
		return protocolV6(number)
	}
	return anyOf{protocolV4(number), protocolV6(number)}
}

// A direction says which ends of a packet must match.
type direction uint8

const (
	eitherEnd direction = iota
	source
	destination
	bothEnds
)

func (d direction) of(src, dst condition) condition {
	return [...]condition{eitherEnd: anyOf{src, dst}, source: src, destination: dst, bothEnds: allOf{src, dst}}[d]
}

func macAt(offset uint32, mac []byte) condition {
	return allOf{equals(offset+2, 4, binary.BigEndian.Uint32(mac[2:])), equals(offset, 2, uint32(binary.BigEndian.Uint16(mac)))}
}

func prefixAt(offset uint32, p netip.Prefix) condition {
	var all allOf
	for addr, bits := p.Addr().AsSlice(), p.Bits(); bits > 0; addr, bits, offset = addr[4:], bits-32, offset+4 {
		code := load(offset, 4)
		if bits < 32 {
			code = append(code, bpf.ALUOpConstant{Op: bpf.ALUOpAnd, Val: ^uint32(0) << (32 - bits)})
		}
		all = append(all, test{code: code, is: bpf.JumpEqual, value: binary.BigEndian.Uint32(addr)})
	}
	return all
}

// addresses matches packets with an end in one of the prefixes. If only is not empty, it names their protocol. The result is empty if that
// protocol has no such addresses.
func addresses(only string, d direction, prefixes []netip.Prefix) (some anyOf) {
	for _, header := range []struct {
		name     string
		bits     int
		src, dst uint32
	}{{"ip", 32, 12, 16}, {"arp", 32, 14, 24}, {"rarp", 32, 14, 24}, {"ip6", 128, 8, 24}} {
		var src, dst anyOf
		for _, p := range prefixes {
			if p.Addr().BitLen() == header.bits && (only == "" || only == header.name) {
				src, dst = append(src, prefixAt(networkAt+header.src, p)), append(dst, prefixAt(networkAt+header.dst, p))
			}
		}
		if src != nil {
			some = append(some, allOf{network(header.name), d.of(src, dst)})
		}
	}
	return some
}

// ports matches packets of these protocols with a port from low to high.
func ports(protocols []string, d direction, low, high uint32) condition {
	within := func(code ...bpf.Instruction) condition {
		if low == high {
			return test{code: code, is: bpf.JumpEqual, value: low}
		}
		return allOf{test{code: code, is: bpf.JumpGreaterOrEqual, value: low}, test{is: bpf.JumpLessOrEqual, value: high}}
	}
	v4 := func(offset uint32) condition {
		return within(bpf.LoadMemShift{Off: networkAt}, bpf.LoadIndirect{Off: networkAt + offset, Size: 2})
	}
	v6 := func(offset uint32) condition { return within(load(transportV6+offset, 2)...) }
	var inV4, inV6 anyOf
	for _, name := range protocols {
		inV4, inV6 = append(inV4, equals(networkAt+9, 1, ipProtocols[name])), append(inV6, nextHeader(ipProtocols[name]))
	}
	return anyOf{allOf{network("ip"), inV4, firstFragment(), d.of(v4(0), v4(2))}, allOf{network("ip6"), inV6, d.of(v6(0), v6(2))}}
}
