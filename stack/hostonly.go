package stack

import (
	"encoding/binary"
	"net/netip"
)

// HostOnly sets the IPv4 prefix that every host uses privately. Frames that involve it are neither sent to peers nor accepted from them. It
// must be called before the first Decide.
func (s *Switch) HostOnly(p netip.Prefix) { s.own = newHostOnly(p) }

// hostOnly is the prefix set by Switch.HostOnly.
type hostOnly struct{ network, mask uint32 }

func newHostOnly(p netip.Prefix) hostOnly {
	if !p.IsValid() || !p.Addr().Is4() {
		return hostOnly{network: 1} // matches nothing, since the mask is 0
	}
	a := p.Masked().Addr().As4()
	return hostOnly{binary.BigEndian.Uint32(a[:]), ^uint32(1<<(32-p.Bits()) - 1)}
}

// concerns reports whether an IPv4 or ARP (RFC 826) frame has a source or destination address in the prefix.
func (h hostOnly) concerns(f Frame) bool {
	etherType, at := binary.BigEndian.Uint16(f[12:]), HeaderLen
	if etherType == EtherTypeVLAN || etherType == EtherTypeQinQ {
		etherType, _, at = f.header()
	}
	switch {
	case etherType == EtherTypeIPv4 && len(f) >= at+20:
		return h.has(f[at+12:]) || h.has(f[at+16:])
	case etherType == EtherTypeARP && len(f) >= at+28:
		return h.has(f[at+14:]) || h.has(f[at+24:])
	}
	return false
}

func (h hostOnly) has(address []byte) bool {
	return binary.BigEndian.Uint32(address)&h.mask == h.network
}

// forwardHostOnly decides on a frame that involves a host-only address. It forwards only between local ports.
func (s *Switch) forwardHostOnly(p *plan, now Stamp, f Frame, in Port) Verdict {
	if p.kind(in) == Remote {
		return s.drop(DropHostOnly)
	}
	if dst := f.dstBits(); dst&macGroupBit == 0 {
		if out := s.table.lookup(dst, now); out != in && p.kind(out) == Local {
			return Verdict{Action: Unicast, Out: out, HostOnly: true}
		}
	}
	v := s.flood(p.nearby, p, now, in, broadcasts)
	v.HostOnly = true
	return v
}

// ARPRequest returns the target address and the sender's MAC of an ARP request. ok is false for other frames.
func (f Frame) ARPRequest() (target netip.Addr, by MAC, ok bool) {
	etherType, _, at := f.header()
	if etherType != EtherTypeARP || len(f) < at+28 || binary.BigEndian.Uint16(f[at+6:]) != 1 {
		return netip.Addr{}, MAC{}, false
	}
	return netip.AddrFrom4([4]byte(f[at+24:])), MAC(f[at+8:]), true
}
