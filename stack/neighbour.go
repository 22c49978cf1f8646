package stack

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"slices"

	"weave.example/weave/internal/util/inetsum"
)

// Resolution is a message of ARP (RFC 826) or of IPv6's neighbour discovery (RFC 4861): a question for a station's MAC, or the answer.
type Resolution struct {
	Answer bool
	MAC    MAC        // of the sender
	Sender netip.Addr // the address that MAC has; unspecified in a probe
	Target netip.Addr // the address that a question asks for, or that an answer goes to
}

// Layout of ARP for IPv4 over Ethernet, and of neighbour discovery.
const (
	arpLen           = 28
	arpRequest       = 1
	arpReply         = 2
	ndSolicitation   = 135
	ndAdvertisement  = 136
	ndLen            = 24 // without options
	ndHopLimit       = 255
	ndSolicitedFlags = 0x60 // solicited, override
)

// arpStart precedes the operation: hardware type, protocol type, and the lengths of their addresses.
var arpStart = []byte{0, 1, 8, 0, 6, 4, 0}

// ParseResolution returns the ARP or neighbour discovery message in an untagged frame. It takes the sender's MAC from the Ethernet header.
func ParseResolution(f Frame) (r Resolution, ok bool) {
	if len(f) < HeaderLen || f.Src().IsMulticast() {
		return r, false
	}
	b := f[HeaderLen:]
	r.MAC = f.Src()
	switch binary.BigEndian.Uint16(f[12:]) {
	case EtherTypeARP:
		if len(b) < arpLen || !bytes.HasPrefix(b, arpStart) {
			return r, false
		}
		r.Answer, r.Sender, r.Target = b[7] == arpReply, netip.AddrFrom4([4]byte(b[14:])), netip.AddrFrom4([4]byte(b[24:]))
		return r, r.Answer || b[7] == arpRequest
	case EtherTypeIPv6:
		if len(b) < ipv6Len+ndLen || b[6] != protoICMPv6 || b[7] != ndHopLimit {
			return r, false
		}
		about := netip.AddrFrom16([16]byte(b[ipv6Len+8:]))
		if r.Answer = b[ipv6Len] == ndAdvertisement; r.Answer {
			r.Sender, r.Target = about, netip.AddrFrom16([16]byte(b[24:]))
		} else {
			r.Sender, r.Target = netip.AddrFrom16([16]byte(b[8:])), about
		}
		return r, r.Answer || b[ipv6Len] == ndSolicitation
	}
	return r, false
}

// Append appends the message as a frame. An answer goes to the MAC to, and a question to all stations that may have the address.
func (r Resolution) Append(b []byte, to MAC) []byte {
	if r.Sender.Is4() {
		op, dst := byte(arpReply), to
		if !r.Answer {
			op, dst, to = arpRequest, macFromBits(macBroadcast), MAC{}
		}
		return append(b, slices.Concat(dst[:], r.MAC[:], []byte{8, 6}, arpStart, []byte{op}, r.MAC[:], r.Sender.AsSlice(), to[:], r.Target.AsSlice())...)
	}
	p := packet{src: r.Sender.As16(), dst: r.Target.As16()}
	icmp := slices.Concat([]byte{ndAdvertisement, 0, 0, 0, ndSolicitedFlags, 0, 0, 0}, p.src[:], []byte{2, 1}, r.MAC[:])
	if !r.Answer {
		icmp = slices.Concat([]byte{ndSolicitation, 0, 0, 0, 0, 0, 0, 0}, p.dst[:], []byte{1, 1}, r.MAC[:])
		copy(p.dst[:], []byte{0: 0xff, 1: 2, 11: 1, 12: 0xff}) // the solicited-node group (RFC 4291, section 2.7.1)
		to = MAC{0x33, 0x33, p.dst[12], p.dst[13], p.dst[14], p.dst[15]}
	}
	binary.BigEndian.PutUint16(icmp[2:], inetsum.Checksum(p.pseudoSum(len(icmp)), icmp))
	ip := []byte{0x86, 0xdd, 0x60, 0, 0, 0, 0, byte(len(icmp)), protoICMPv6, ndHopLimit}
	return append(b, slices.Concat(to[:], r.MAC[:], ip, p.src[:], p.dst[:], icmp)...)
}
