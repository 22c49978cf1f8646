package firewall

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables/expr"
	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// outletTable, in a container's namespace, lets programs use their address in weave's network on the outlet too:
//
//	table inet weave-outlet {
//		set published { type inet_proto . inet_service; }
//		chain postrouting {
//			type nat hook postrouting priority srcnat + 10;
//			oif "ethwe0" accept
//			meta oifkind "veth" ip saddr 10.32.0.1 masquerade
//		}
//		chain prerouting {
//			type nat hook prerouting priority dstnat + 10;
//			iif != "eth0" accept
//			socket transparent <= 1 accept
//			ip saddr 10.63.240.0/20 ip saddr != 10.63.240.1 accept
//			ip daddr 10.63.240.2 meta l4proto . th dport @published dnat ip to 10.32.0.1
//		}
//		chain input {
//			type filter hook input priority filter + 10;
//			iif != "eth0" accept
//			meta l4proto != udp accept
//			socket transparent <= 1 accept
//			ip daddr 10.32.0.1 meta l4proto . th dport @published reject
//		}
//	}
//
// A packet is translated only if no socket takes it as it is, because a UDP server at 0.0.0.0 answers from the outlet's address. The chain
// input refuses a datagram that finds no socket then either. The kernel would do the same, but remember the translation, and so keep a
// client that is ahead of such a server from it for good.
//
// The priorities put the container's own rules first. A container that deletes the table loses nothing else.
var outletTable = nft.Table{Family: nft.FamilyInet, Name: "weave-outlet"}

var publishedSet = nft.Set{Name: "published", KeyType: portsMap.KeyType, KeyLen: portsMap.KeyLen}

// afterOwn is added to the usual priorities.
const afterOwn = 10

// OutletLinks describes the interfaces of a container.
type OutletLinks struct {
	Weave     []int // the indexes of weave's
	Index     int   // of the outlet
	Addresses []netip.Prefix
	Gateways  []netip.Addr // parallel to Addresses
	// Apart makes a container with published ports drop the packets of the outlet's neighbours, in case the host's rules are flushed.
	Apart bool
}

// fromNeighbour matches packets from the other containers in the subnet of an address.
func (l OutletLinks) fromNeighbour(i int) nft.Expr {
	ip := nft.IPOf(l.Gateways[i])
	return nft.Seq(ip.Match(), nft.From(l.Addresses[i]), nft.Subnet(unix.NFT_CMP_NEQ, ip.Source, netns.Single(l.Gateways[i])))
}

// SetOutlet writes the rules for a container's outlet, unless they are there. It removes them if o has no addresses. If the kernel
// refuses the rules for ports, it writes the others and fails.
func SetOutlet(ns *netns.NS, o runtime.Outlet, links OutletLinks) error {
	if len(o.Addresses) == 0 {
		return nft.Remove(ns, outletTable)
	}
	err := writeOutlet(ns, o, links)
	if err == nil {
		return nil
	}
	o.Ports = nil
	if err := writeOutlet(ns, o, links); err != nil {
		return fmt.Errorf("connections from its own address get no answer, since they need the kernel's modules nft_nat and nft_masq: %w", err)
	}
	return fmt.Errorf("published ports miss servers that listen only on its own address, since they need the kernel's modules nft_socket and nft_reject_inet: %w", err)
}

func writeOutlet(ns *netns.NS, o runtime.Outlet, links OutletLinks) error {
	b := outletTable.Batch()
	b.DropTable()
	b.AddTable()
	b.AddBaseChain("postrouting", nft.Hook{NAT: true, Num: nft.Postrouting, Priority: nft.PrioritySNAT + afterOwn})
	for _, index := range links.Weave {
		b.Rule("postrouting", nft.MetaIs(unix.NFT_META_OIF, nft.Native32(uint32(index))...), nft.Accept())
	}
	for _, a := range o.Addresses { // Podman may yet add a bridge with a better default route
		b.Rule("postrouting", nft.ToKind("veth"), nft.IPOf(a).Match(), nft.From(netns.Single(a)), nft.Masquerade())
	}
	addPublished(b, o, links)

	digest := b.Digest()
	version := fmt.Sprintf("made by weave: %x", digest[:8])
	b.CommentedRule("postrouting", version, nft.Accept())
	conn, err := nft.Open(ns)
	if err != nil {
		return err
	}
	defer conn.Close()
	rules, _ := conn.TableRules(outletTable) // what cannot be read is written
	if slices.ContainsFunc(rules, func(r nft.RawRule) bool { return bytes.Contains(r.UserData, []byte(version)) }) {
		return nil
	}
	if err := conn.Commit(b); err != nil {
		return err
	}
	forgetEarly(ns, o.Ports, links.Addresses)
	return nil
}

// forgetEarly deletes the tracked UDP flows that came to published ports before the rules. Their clients could keep them alive.
func forgetEarly(ns *netns.NS, ports []runtime.PublishedPort, addresses []netip.Prefix) {
	udp := map[uint16]bool{}
	for _, p := range ports {
		if p.Proto == "udp" {
			udp[p.Port] = true
		}
	}
	if len(udp) == 0 {
		return
	}
	for _, at := range addresses {
		early := func(f netns.Flow) bool {
			return f.UDP && f.Target == f.To && f.To.Addr() == at.Addr() && udp[f.To.Port()]
		}
		_ = ns.DeleteFlows(vnl.InetFamily(nft.IPOf(at.Addr()).Family), early) // the kernel may lack nf_conntrack_netlink
	}
}

// addPublished adds the set and the chains for the published ports, if there are any.
func addPublished(b *nft.Batch, o runtime.Outlet, links OutletLinks) {
	var ports []nft.Element
	for _, p := range o.Ports {
		if p.Translatable() {
			ports = append(ports, nft.Element{Key: portKey{p.Proto, p.Port}.bytes()})
		}
	}
	if len(ports) == 0 {
		return
	}
	slices.SortFunc(ports, func(a, b nft.Element) int { return bytes.Compare(a.Key, b.Key) })
	ports = slices.CompactFunc(ports, func(a, b nft.Element) bool { return bytes.Equal(a.Key, b.Key) })
	b.AddSet(publishedSet)
	for some := range slices.Chunk(ports, 1024) { // a user's socket is too small for a large range
		b.AddElements(publishedSet.Name, some...)
		b.AllowSplit()
	}

	published := nft.Seq(nft.L4Proto(nft.R0), nft.Transport(2, 2, nft.Reg(1)), nft.InSet(publishedSet.Name, nft.R0))
	elsewhere := nft.MetaIsNot(unix.NFT_META_IIF, nft.Native32(uint32(links.Index))...)
	refuse := nft.Expr{&expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: unix.NFT_REJECT_ICMPX_PORT_UNREACH}}
	b.AddBaseChain("prerouting", nft.Hook{NAT: true, Num: nft.Prerouting, Priority: nft.PriorityDNAT + afterOwn})
	b.Rule("prerouting", elsewhere, nft.Accept())
	b.Rule("prerouting", nft.ToSocket(), nft.Accept())
	b.AddBaseChain("input", nft.Hook{Num: nft.Input, Priority: afterOwn})
	b.Rule("input", elsewhere, nft.Accept())
	if links.Apart {
		for i := range links.Addresses {
			b.Rule("input", links.fromNeighbour(i), nft.Drop())
		}
		linkLocal := nft.From(netip.MustParsePrefix("fe80::/10"))
		b.Rule("input", nft.IPv6.Match(), linkLocal, nft.MetaIsNot(unix.NFT_META_L4PROTO, unix.IPPROTO_ICMPV6), nft.Drop())
	}
	b.Rule("input", nft.MetaIsNot(unix.NFT_META_L4PROTO, unix.IPPROTO_UDP), nft.Accept())
	b.Rule("input", nft.ToSocket(), nft.Accept())
	for i, at := range links.Addresses {
		own := o.Own(at.Addr())
		if !own.IsValid() {
			continue
		}
		ip := nft.IPOf(own)
		b.Rule("prerouting", links.fromNeighbour(i), nft.Accept())
		b.Rule("prerouting", ip.Match(), nft.To(netns.Single(at.Addr())), published, nft.DNAT(netip.AddrPortFrom(own, 0)))
		b.Rule("input", ip.Match(), nft.To(netns.Single(own)), published, refuse)
	}
}
