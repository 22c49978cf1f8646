package cluster

import (
	"net/netip"
	"slices"

	"weave.example/weave/peer"
)

// UnderlayOf returns the IP addresses in a view and in more, which has the form host:port.
func UnderlayOf(v *peer.View, more []string) (list []netip.Addr) {
	add := func(texts ...string) {
		for _, text := range texts {
			if at, err := netip.ParseAddrPort(text); err == nil {
				list = append(list, at.Addr().Unmap())
			}
		}
	}
	add(more...)
	for _, c := range v.Connections {
		add(c.Address)
	}
	for _, nb := range v.Neighbours {
		list = append(list, nb.Remote.Addr().Unmap())
	}
	for _, p := range v.Peers {
		add(p.Addresses...)
		for link := range p.Connections.All() {
			add(link.Address, link.Observed)
		}
	}
	slices.SortFunc(list, netip.Addr.Compare)
	return slices.Compact(list)
}

// tunnelPorts is the number of UDP ports that a host uses, from its own port on.
const tunnelPorts = 3

// IsTunnel reports whether a destination may be one of the UDP ports between hosts. What this host relays there has its source address, so
// the receiver would take it for a frame from a peer.
func IsTunnel(v *peer.View, network string, to netip.AddrPort) bool {
	uses := func(p *peer.PeerView) bool { return to.Port()-p.Port < tunnelPorts }
	return network == "udp" && slices.ContainsFunc(v.Peers, uses) && slices.Contains(UnderlayOf(v, nil), to.Addr())
}
