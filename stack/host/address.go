package host

import (
	"fmt"
	"net/netip"
	"slices"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv6"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
)

// maxAddresses limits the addresses of a Host.
const maxAddresses = 256

// addressSet holds a Host's addresses. It is immutable.
type addressSet struct {
	prefixes  []netip.Prefix // in the order of addition
	addrs     map[netip.Addr]struct{}
	linkLocal netip.Addr
	service   netip.Addr // see AddService; invalid if there is none
	sites     []Site
}

// Site is a subnet behind a router on the overlay.
type Site struct {
	Subnet netip.Prefix
	Via    netip.Addr // the router's address, of the same IP version
}

func (s *addressSet) own(a netip.Addr) bool {
	_, ok := s.addrs[a]
	return ok
}

// onLink reports whether a is in a subnet of the Host.
func (s *addressSet) onLink(a netip.Addr) bool {
	return slices.ContainsFunc(s.prefixes, func(p netip.Prefix) bool { return p.Contains(a) })
}

// neighbour reports whether a may be on the local Ethernet, rather than behind a gateway.
func (s *addressSet) neighbour(a netip.Addr) bool {
	return s.onLink(a) || s.service.IsValid()
}

// with returns a copy of the set with other prefixes.
func (s *addressSet) with(prefixes []netip.Prefix) *addressSet {
	next := &addressSet{prefixes: prefixes, addrs: map[netip.Addr]struct{}{}, linkLocal: s.linkLocal, service: s.service, sites: s.sites}
	for _, p := range prefixes {
		next.addrs[p.Addr()] = struct{}{}
	}
	next.addrs[s.linkLocal] = struct{}{}
	return next
}

// Addresses returns the addresses with their prefix lengths, in the order in which they were added.
func (h *Host) Addresses() []netip.Prefix { return slices.Clone(h.addrs.Load().prefixes) }

// LinkLocal returns the IPv6 link-local address derived from the MAC.
func (h *Host) LinkLocal() netip.Addr { return h.addrs.Load().linkLocal }

// AddAddress adds an address with its subnet, for example 10.32.0.1/12, and announces it on the overlay. If the Host has the address
// already, only a different prefix length changes anything.
func (h *Host) AddAddress(p netip.Prefix) error {
	if !p.IsValid() || p.Addr().Is4In6() || p.Addr().IsMulticast() || p.Addr().IsUnspecified() || p.Addr().IsLoopback() {
		return fmt.Errorf("add address %v: it is not a host address", p)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ended.Load() {
		return ErrClosed
	}
	set := h.addrs.Load()
	at := slices.IndexFunc(set.prefixes, func(have netip.Prefix) bool { return have.Addr() == p.Addr() })
	switch {
	case p.Addr() == set.linkLocal || at >= 0 && set.prefixes[at] == p:
		return nil
	case at >= 0:
		if err := h.removeAddress(p.Addr()); err != nil {
			return err
		}
		set = h.addrs.Load()
	case len(set.prefixes) >= maxAddresses:
		return fmt.Errorf("add address %v: the host has %d addresses already", p, maxAddresses)
	}
	if err := h.addToStack(p); err != nil {
		return err
	}
	h.addrs.Store(set.with(append(slices.Clone(set.prefixes), p)))
	h.setRoutes()
	h.announce(p.Addr())
	return nil
}

func (h *Host) addToStack(p netip.Prefix) error {
	pa := tcpip.ProtocolAddress{Protocol: protocolOf(p.Addr()), AddressWithPrefix: p}
	if err := h.stack.AddProtocolAddress(nicID, pa, stack.AddressProperties{}); err != nil {
		return fmt.Errorf("add address %v: %v", p, err)
	}
	return nil
}

// AddService adds the service address, which neighbours in any subnet can use. The Host replies directly on the Ethernet to any neighbour
// with a route to this or the link-local address. There is one service address, and it stays until the Host is closed.
func (h *Host) AddService(a netip.Addr) error {
	if err := h.AddAddress(netip.PrefixFrom(a, a.BitLen())); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	next := *h.addrs.Load()
	next.service = a
	h.addrs.Store(&next)
	h.setRoutes()
	return nil
}

// SetSites replaces the sites. The Host has a route to a site while it has an address in the router's subnet.
func (h *Host) SetSites(sites []Site) {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := *h.addrs.Load()
	next.sites = slices.Clone(sites)
	h.addrs.Store(&next)
	h.setRoutes()
}

// RemoveAddress removes an address and breaks its connections.
func (h *Host) RemoveAddress(a netip.Addr) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ended.Load() {
		return ErrClosed
	}
	return h.removeAddress(a)
}

func (h *Host) removeAddress(a netip.Addr) error {
	set := h.addrs.Load()
	at := slices.IndexFunc(set.prefixes, func(p netip.Prefix) bool { return p.Addr() == a })
	if at < 0 {
		return fmt.Errorf("remove address %v: the host does not have it", a)
	}
	if err := h.stack.RemoveAddress(nicID, a); err != nil {
		return fmt.Errorf("remove address %v: %v", a, err)
	}
	h.addrs.Store(set.with(slices.Delete(slices.Clone(set.prefixes), at, at+1)))
	h.setRoutes()
	return nil
}

// setRoutes derives the stack's routes from the addresses and sites. Each route names its source address, because a neighbour may have no
// route back to another one. Among equal routes the first wins. h.mu must be held.
func (h *Host) setRoutes() {
	set := h.addrs.Load()
	table := []tcpip.Route{{Destination: header.IPv6LinkLocalPrefix, NIC: nicID}}
	for _, p := range set.prefixes {
		table = append(table, tcpip.Route{Destination: p.Masked(), NIC: nicID, SourceHint: p.Addr()})
	}
	if set.service.IsValid() { // after the subnets, so that they take precedence
		table = append(table, tcpip.Route{Destination: header.IPv4EmptySubnet, NIC: nicID, SourceHint: set.service},
			tcpip.Route{Destination: header.IPv6EmptySubnet, NIC: nicID})
	}
	for _, s := range set.sites {
		if i := slices.IndexFunc(set.prefixes, func(p netip.Prefix) bool { return p.Contains(s.Via) }); i >= 0 {
			table = append(table, tcpip.Route{Destination: s.Subnet.Masked(), Gateway: s.Via, NIC: nicID, SourceHint: set.prefixes[i].Addr()})
		}
	}
	h.stack.SetRouteTable(table)
}

// addLinkLocal adds the link-local address derived from the MAC (RFC 4291 appendix A), for neighbour discovery.
func (h *Host) addLinkLocal() error {
	a := header.LinkLocalAddr(h.link.mac)
	if err := h.addToStack(netip.PrefixFrom(a, 64)); err != nil {
		return err
	}
	h.addrs.Store((&addressSet{linkLocal: a}).with(nil))
	h.setRoutes()
	return nil
}

// announce sends an ARP announcement (RFC 5227 section 3) or an unsolicited neighbour advertisement (RFC 4861 section 7.2.6).
func (h *Host) announce(a netip.Addr) {
	if a.Is4() {
		h.sendFrame(arpAnnouncement(h.link.mac, a))
		return
	}
	h.sendFrame(neighborAdvertisement(h.link.mac, a))
}

func arpAnnouncement(mac tcpip.LinkAddress, a netip.Addr) []byte {
	frame := make([]byte, etherLen+header.ARPSize)
	etherHeader(frame, header.EthernetBroadcastAddress, mac, header.ARPProtocolNumber)
	arp := header.ARP(frame[etherLen:])
	arp.SetIPv4OverEthernet()
	arp.SetOp(header.ARPRequest)
	copy(arp.HardwareAddressSender(), mac)
	copy(arp.ProtocolAddressSender(), a.AsSlice())
	copy(arp.ProtocolAddressTarget(), a.AsSlice())
	return frame
}

func neighborAdvertisement(mac tcpip.LinkAddress, a netip.Addr) []byte {
	const size = header.ICMPv6NeighborAdvertMinimumSize + header.NDPLinkLayerAddressSize
	frame := make([]byte, etherLen+header.IPv6MinimumSize+size)
	to := header.IPv6AllNodesMulticastAddress
	etherHeader(frame, header.EthernetAddressFromMulticastIPv6Address(to), mac, header.IPv6ProtocolNumber)
	header.IPv6(frame[etherLen:]).Encode(&header.IPv6Fields{
		PayloadLength: size, TransportProtocol: header.ICMPv6ProtocolNumber, HopLimit: header.NDPHopLimit,
		SrcAddr: a, DstAddr: to,
	})
	msg := header.ICMPv6(frame[etherLen+header.IPv6MinimumSize:])
	msg.SetType(header.ICMPv6NeighborAdvert)
	na := header.NDPNeighborAdvert(msg.MessageBody())
	na.SetTargetAddress(a)
	na.SetOverrideFlag(true)
	na.Options().Serialize(header.NDPOptionsSerializer{header.NDPTargetLinkLayerAddressOption(mac)})
	msg.SetChecksum(header.ICMPv6Checksum(header.ICMPv6ChecksumParams{Header: msg, Src: a, Dst: to}))
	return frame
}

func protocolOf(a netip.Addr) tcpip.NetworkProtocolNumber {
	if a.Is4() {
		return ipv4.ProtocolNumber
	}
	return ipv6.ProtocolNumber
}
