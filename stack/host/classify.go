package host

import (
	"encoding/binary"
	"net/netip"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
)

// target says which stack receives a frame.
type target uint8

const (
	toNobody target = iota // dropped
	toHost
	toEgress
)

// classify selects the stack for a frame by its addresses. Netstack does not check MACs, and the egress stack accepts any IP address.
//
//	own MAC, own IP address                       the host
//	multicast or broadcast                        the host
//	own MAC, any other IP address                 the egress
//	ARP requests about others, other MACs, VLANs  dropped
func (h *Host) classify(frame []byte) (target, tcpip.PacketType) {
	kind := tcpip.PacketHost
	switch dst := frame[:6]; {
	case string(dst) == string(h.link.mac):
	case string(dst) == string(header.EthernetBroadcastAddress):
		kind = tcpip.PacketBroadcast
	case dst[0]&1 != 0:
		kind = tcpip.PacketMulticast
	default:
		h.count.droppedOthers.Add(1)
		return toNobody, 0
	}
	body := frame[etherLen:]
	switch tcpip.NetworkProtocolNumber(binary.BigEndian.Uint16(frame[12:])) {
	case header.ARPProtocolNumber:
		return h.classifyARP(body), kind
	case header.IPv4ProtocolNumber:
		if len(body) < header.IPv4MinimumSize {
			break
		}
		return h.classifyIP(netip.AddrFrom4([4]byte(body[12:16])), netip.AddrFrom4([4]byte(body[16:20])), kind), kind
	case header.IPv6ProtocolNumber:
		if len(body) < header.IPv6MinimumSize {
			break
		}
		return h.classifyIP(netip.AddrFrom16([16]byte(body[8:24])), netip.AddrFrom16([16]byte(body[24:40])), kind), kind
	default:
		h.count.droppedOthers.Add(1)
		return toNobody, 0
	}
	h.count.droppedMalformed.Add(1)
	return toNobody, 0
}

// classifyIP classifies by IP address. Loopback addresses are invalid on a link (RFC 1122 section 3.2.1.3).
func (h *Host) classifyIP(src, dst netip.Addr, kind tcpip.PacketType) target {
	switch {
	case src.IsLoopback() || dst.IsLoopback() || src.IsMulticast():
	case kind != tcpip.PacketHost || h.addrs.Load().own(dst):
		return toHost
	case h.egress.Load() != nil && !dst.IsMulticast() && !dst.IsLinkLocalUnicast():
		return toEgress
	}
	h.count.droppedOthers.Add(1)
	return toNobody
}

// classifyARP passes only ARP for the Host's addresses, so that a storm about other addresses costs almost nothing.
func (h *Host) classifyARP(body []byte) target {
	arp := header.ARP(body)
	if len(body) < header.ARPSize || !arp.IsValid() {
		h.count.droppedMalformed.Add(1)
		return toNobody
	}
	sender := netip.AddrFrom4([4]byte(arp.ProtocolAddressSender()))
	about := netip.AddrFrom4([4]byte(arp.ProtocolAddressTarget()))
	own := h.addrs.Load()
	if sender == about && !own.own(sender) && own.neighbour(sender) {
		h.announced(sender, linkAddress(arp.HardwareAddressSender()))
		return toNobody // handled; not counted as a drop
	}
	if own.own(about) {
		return toHost
	}
	h.count.droppedOthers.Add(1)
	return toNobody
}

// announcementsPerSecond limits the ARP announcements that are processed.
const announcementsPerSecond = 200

// announced handles an ARP announcement (RFC 5227 section 3) from a restarted or moved container. Netstack ignores these and would use the
// old MAC for half a minute, so the stale entry is removed. Entries under resolution stay, because packets wait for them.
func (h *Host) announced(a netip.Addr, mac tcpip.LinkAddress) {
	if now := time.Now().Unix(); h.heard.second.Swap(now) != now {
		h.heard.count.Store(0)
	}
	if h.heard.count.Add(1) > announcementsPerSecond {
		return
	}
	entries, err := h.stack.Neighbors(nicID, ipv4.ProtocolNumber)
	if err != nil {
		return
	}
	for _, e := range entries {
		if e.Addr == a && len(e.LinkAddr) > 0 && e.LinkAddr != mac {
			_ = h.stack.RemoveNeighbor(nicID, ipv4.ProtocolNumber, e.Addr)
		}
	}
}
