package firewall

import (
	"errors"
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
	if slices.ContainsFunc(was, netip.Addr.IsLoopback) { // release 0.3.0 set it, and its table guarded the loopback addresses
		if err := ns.SetSysctl("net/ipv4/conf/all/route_localnet", "0"); err != nil {
			return err
		}
	}
	b := namesTable.Batch()
	b.DropTable()
	if len(want) > 0 {
		b.AddTable()
		b.AddBaseChain("output", nft.Hook{NAT: true, Num: nft.Output, Priority: nft.PriorityDNAT - 1})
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

// relayTable, in a container's namespace, diverts queries for the container's name servers to the daemon's sockets in that namespace:
//
//	table ip weave-relay {
//		flags owner
//		chain output {
//			type nat hook output priority dstnat - 2; policy accept;
//			meta mark 0x77650035 accept                the daemon passes a query on
//			ip daddr 127.0.0.11 ip protocol udp udp dport 53 dnat to 127.0.0.11:40053
//			...                                     tcp
//		}
//	}
//
// The kernel removes the table when the daemon ends, however it ends. Before Linux 5.12 the table of a killed daemon stays until the next
// daemon replaces it.
var relayTable = nft.Table{Family: nft.FamilyIPv4, Name: "weave-relay"}

// RelayMark is the mark of the sockets whose queries Divert leaves alone.
const RelayMark = 0x77650035

// Divert sends a namespace's queries for each name server to the given socket, until undo is called or the process ends.
func Divert(ns *netns.NS, sockets map[netip.Addr]netip.AddrPort) (undo func() error, err error) {
	conn, err := divert(ns, sockets, (*nft.Batch).AddOwnedTable)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EINVAL) {
		conn, err = divert(ns, sockets, (*nft.Batch).AddTable)
	}
	if err != nil {
		return nil, err
	}
	return func() error {
		defer conn.Close()
		b := relayTable.Batch()
		b.DelTable()
		return conn.Commit(b)
	}, nil
}

// divert replaces the table by one that create adds, and returns the connection that did so.
func divert(ns *netns.NS, sockets map[netip.Addr]netip.AddrPort, create func(*nft.Batch)) (*nft.Conn, error) {
	conn, err := nft.Open(ns)
	if err != nil {
		return nil, err
	}
	b := relayTable.Batch()
	b.DropTable()
	create(b)
	b.AddBaseChain("output", nft.Hook{NAT: true, Num: nft.Output, Priority: nft.PriorityDNAT - 2}) // before namesTable and Docker's rules
	b.Rule("output", nft.MetaIs(unix.NFT_META_MARK, nft.Native32(RelayMark)...), nft.Accept())
	for server, socket := range sockets {
		to := redirection{port: 53, to: socket}
		b.Rule("output", to.rule(netns.Single(server), unix.IPPROTO_UDP))
		b.Rule("output", to.rule(netns.Single(server), unix.IPPROTO_TCP))
	}
	if err := conn.Commit(b); err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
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
