package firewall

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// namesTable, in a container's namespace, redirects queries for the container's name servers to weave's:
//
//	table ip weave-names {
//		chain output {
//			type nat hook output priority dstnat; policy accept;
//			ip daddr 192.168.1.1 ip protocol udp udp dport 53 dnat to 169.254.64.53:53
//			...                                      tcp
//		}
//		chain postrouting {
//			type nat hook postrouting priority srcnat; policy accept;
//			ip daddr 169.254.64.53 masquerade          the source was chosen for another interface
//		}
//	}
//
// Docker's embedded server has its own rules there, and forwards unknown names from this namespace. If it would forward from the host
// instead, weave's server answers in its place at 127.0.0.11. Those queries can leave only with route_localnet, which also admits incoming
// packets for loopback addresses. One more chain drops these:
//
//	chain strangers {
//		type filter hook prerouting priority raw; policy accept;
//		iifname != "lo" ip daddr 127.0.0.0/8 drop
//	}
var namesTable = nft.Table{Family: nft.FamilyIPv4, Name: "weave-names"}

// Resolvers lists the name servers whose queries are redirected in a container's namespace.
func Resolvers(ns *netns.NS) (servers []netip.Addr, err error) {
	conn, err := nft.Open(ns)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	rules, err := conn.Rules(namesTable, "output")
	for i, r := range rules {
		if i%2 == 1 || len(r.Exprs) < 3 { // each server has two rules
			continue
		}
		if server, ok := r.Exprs[2].(*expr.Cmp); ok {
			if a, ok := netip.AddrFromSlice(server.Data); ok {
				servers = append(servers, a)
			}
		}
	}
	return servers, err
}

// RedirectDNS redirects a container's queries for the servers want, and for no others, to weave's name server. was are the servers that
// were redirected before.
func RedirectDNS(ns *netns.NS, was, want []netip.Addr) error {
	conn, err := nft.Open(ns)
	if err != nil {
		return err
	}
	defer conn.Close()
	b := namesTable.Batch()
	b.DropTable()
	// route_localnet is on only while the chain "strangers" exists, so that the loopback addresses are never open to the network.
	const routeLocalnet = "net/ipv4/conf/all/route_localnet"
	switch {
	case slices.ContainsFunc(want, netip.Addr.IsLoopback):
		b.AddTable()
		b.AddBaseChain("strangers", nft.Hook{Num: nft.Prerouting, Priority: nft.PriorityRaw})
		b.Rule("strangers", notFromLoopback(), nft.To(netip.MustParsePrefix("127.0.0.0/8")), nft.Drop())
		if err = conn.Commit(b); err == nil {
			b, err = namesTable.Batch(), ns.SetSysctl(routeLocalnet, "1")
		}
	case slices.ContainsFunc(was, netip.Addr.IsLoopback):
		err = ns.SetSysctl(routeLocalnet, "0")
	}
	if err != nil {
		return err
	}
	if len(want) > 0 {
		b.AddTable()
		b.AddBaseChain("output", nft.Hook{NAT: true, Num: nft.Output, Priority: nft.PriorityDNAT - 1}) // before Docker's rules
		b.AddBaseChain("postrouting", nft.Hook{NAT: true, Num: nft.Postrouting, Priority: nft.PrioritySNAT})
		to := redirection{port: 53, to: netip.AddrPortFrom(runtime.ServiceAddress(), 53)}
		for _, a := range want {
			b.Rule("output", to.rule(netns.Single(a), unix.IPPROTO_UDP))
			b.Rule("output", to.rule(netns.Single(a), unix.IPPROTO_TCP))
		}
		b.Rule("postrouting", nft.To(netns.Single(runtime.ServiceAddress())), nft.Masquerade())
	}
	return conn.Commit(b)
}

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

// SetApart makes the calling thread's namespace drop the packets that it would route from a bridge back to the same bridge, unless they go
// to a published port. The rule is in a table named after the bridge. With on false, SetApart removes the table.
func SetApart(bridge string, on bool) error {
	b := nft.Table{Family: nft.FamilyInet, Name: bridge}.Batch()
	b.DropTable()
	if on {
		name := nft.IfName(bridge)
		b.AddTable()
		b.AddBaseChain("forward", nft.Hook{Num: nft.Forward})
		b.Rule("forward", nft.MetaIs(unix.NFT_META_IIFNAME, name...), nft.MetaIs(unix.NFT_META_OIFNAME, name...),
			ctBits(unix.NFT_CMP_EQ, expr.CtKeySTATUS, ctStatusDNAT), nft.Count(), nft.Drop())
	}
	if err := nft.Commit(nil, b); err != nil {
		return fmt.Errorf("keep the containers of %s apart: %w", bridge, err)
	}
	return nil
}
