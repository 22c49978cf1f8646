package firewall

import (
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// virtualTable, in a container's namespace, sends connections to virtual addresses to their targets:
//
//	table ip weave-virtual {
//		chain output {
//			type nat hook output priority dstnat; policy accept;
//			ip daddr 10.0.1.2 numgen random mod 2 0 dnat to 10.0.1.5
//			ip daddr 10.0.1.2                       dnat to 10.0.1.6
//		}
//	}
//
// It affects only new connections.
var virtualTable = nft.Table{Family: nft.FamilyIPv4, Name: "weave-virtual"}

// SetVirtual makes a container's new connections to each virtual address go to one of its targets, chosen at random.
func SetVirtual(ns *netns.NS, services []runtime.VirtualService) error {
	b := virtualTable.Batch()
	b.AddTable()
	b.AddBaseChain("output", nft.Hook{NAT: true, Num: nft.Output, Priority: nft.PriorityDNAT})
	b.FlushChain("output")
	for _, v := range services {
		for i, to := range v.Targets {
			b.Rule("output", nft.To(netns.Single(v.Address)), nft.OneIn(len(v.Targets)-i), nft.DNAT(netip.AddrPortFrom(to, 0)))
			b.AllowSplit()
		}
	}
	return nft.Commit(ns, b)
}

// SetApart makes the calling thread's namespace drop the packets that it would route to a bridge, unless they are replies or go
// to a published port. The rule is in a table named after the bridge. With on false, SetApart removes it, and that of SetApartGroup.
func SetApart(bridge string, on bool) error {
	b := nft.Table{Family: nft.FamilyInet, Name: bridge}.Batch()
	b.DropTable()
	if on {
		b.AddTable()
		b.AddBaseChain("forward", nft.Hook{Num: nft.Forward})
		b.Rule("forward", nft.MetaIs(unix.NFT_META_OIFNAME, nft.IfName(bridge)...), uninvited(), nft.Count(), nft.Drop())
	} else {
		_ = nft.Remove(nil, nft.Table{Family: nft.FamilyBridge, Name: bridge}) // the kernel may lack that family
	}
	if err := nft.Commit(nil, b); err != nil {
		return fmt.Errorf("keep the containers of %s apart: %w", bridge, err)
	}
	return nil
}

// ApartGroup is the device group of the bridge ports that SetApartGroup isolates.
const ApartGroup = 6783

// SetApartGroup drops the frames between the ports of ApartGroup and any others, unless they were sent to the host. br_netfilter bridges
// those if the host translates their destination, and a port's flag for isolation would drop them too.
func SetApartGroup(ns *netns.NS, bridge string) error {
	b := nft.Table{Family: nft.FamilyBridge, Name: bridge}.Batch()
	b.DropTable()
	b.AddTable()
	b.AddBaseChain("forward", nft.Hook{Num: nft.Forward, Priority: nft.PriorityFirst})
	for _, side := range []uint32{unix.NFT_META_IIFGROUP, unix.NFT_META_OIFGROUP} {
		b.Rule("forward", nft.MetaIs(side, nft.Native32(ApartGroup)...), nft.MetaIsNot(unix.NFT_META_PKTTYPE, unix.PACKET_HOST), nft.Count(), nft.Drop())
	}
	return nft.Commit(ns, b)
}
