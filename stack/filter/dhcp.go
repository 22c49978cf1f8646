package filter

import "net/netip"

var (
	broadcast4     = netip.AddrFrom4([4]byte{255, 255, 255, 255})
	allDHCPServers = netip.AddrFrom16([16]byte{0: 0xff, 1: 0x02, 13: 1, 15: 2}) // ff02::1:2
)

// isDHCP reports whether a packet is DHCP that passes under any policy: a request to everyone or to a host, or a reply from a host (RFC
// 2131, section 4.1; RFC 8415, section 7.2). Replies from containers are excluded, because a rogue server could assign addresses and
// routers.
func (f *Filter) isDHCP(t *tuple) bool {
	client, server := uint16(68), uint16(67)
	if t.src.Is6() {
		client, server = 546, 547
	}
	switch {
	case t.proto != protoUDP:
	case t.sport == client && t.dport == server:
		return t.dst == broadcast4 || t.dst == allDHCPServers || f.isHost(t.dst)
	case t.sport == server && t.dport == client:
		return f.isHost(t.src)
	}
	return false
}

func (f *Filter) isHost(a netip.Addr) bool {
	h := f.known[a]
	return h != nil && h.in.has(f.hosts)
}
