package firewall

import (
	"net/netip"

	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// detourTable, in the network namespace of a user's Podman, leads pasta's connections to a container's outlet:
//
//	table inet weave-detour {
//		chain prerouting { type nat hook prerouting priority dstnat; meta iifkind "tun" jump detours }
//		chain output { type nat hook output priority dstnat; jump detours }
//		chain detours { ip daddr 10.32.0.1 dnat ip to 10.63.240.2 }
//	}
//
// pasta sends packets through its TAP device, or connects from a socket in the namespace. Containers do neither, so they get no way
// around weave's network.
var detourTable = nft.Table{Family: nft.FamilyInet, Name: "weave-detour"}

// A Detour leads from a container's address in weave's network to the address of its outlet.
type Detour struct{ From, To netip.Addr }

// SetDetours replaces the detours of a namespace.
func SetDetours(ns *netns.NS, list []Detour) error {
	if len(list) == 0 {
		return nft.Remove(ns, detourTable)
	}
	b := detourTable.Batch()
	b.DropTable()
	b.AddTable()
	b.AddChain("detours")
	b.AddBaseChain("prerouting", nft.Hook{NAT: true, Num: nft.Prerouting, Priority: nft.PriorityDNAT})
	b.Rule("prerouting", nft.FromKind("tun"), nft.Jump("detours"))
	b.AddBaseChain("output", nft.Hook{NAT: true, Num: nft.Output, Priority: nft.PriorityDNAT})
	b.Rule("output", nft.Jump("detours"))
	for _, d := range list {
		b.Rule("detours", nft.IPOf(d.From).Match(), nft.To(netns.Single(d.From)), nft.DNAT(netip.AddrPortFrom(d.To, 0)))
		b.AllowSplit()
	}
	return nft.Commit(ns, b)
}
