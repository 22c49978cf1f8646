package firewall

import (
	"errors"
	"net"
	"net/netip"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// filterTable, in a container's namespace, holds the multicast filter:
//
//	table ip weave {
//		chain multicast {
//			type filter hook input priority filter; policy accept;
//			tcp flags syn iifname != "lo" tcp option maxseg size set 1336     see clampTable
//			ip daddr != 224.0.0.0/4 accept     nearly every packet ends here
//			ip protocol igmp accept
//			ip saddr 0.0.0.0 accept
//			ip saddr 10.2.1.0/24 accept        one for each source
//			iifname "ethwe" counter drop
//		}
//	}
//
// An accept ends only this chain; other programs' chains still apply. IGMP passes because a querier need not be in one of the container's
// subnets (RFC 4541, section 2.1.1). Hosts without an address send from 0.0.0.0 (RFC 2131, RFC 3376).
var filterTable = nft.Table{Family: nft.FamilyIPv4, Name: "weave"}

// clampTable clamps the MSS for IPv6; the chain multicast does so for IPv4. If a container raises its interface's MTU above the network's,
// TCP would send segments that bridges and veths silently drop. The MSS of incoming SYNs is therefore lowered (RFC 9293, section 3.7.1).
//
//	table ip6 weave {
//		chain clamp {
//			type filter hook input priority filter; policy accept;
//			tcp flags syn iifname != "lo" tcp option maxseg size set 1316
//		}
//	}
//
// Connections over the loopback keep their long segments. The kernel never raises an MSS (net/netfilter/nft_exthdr.c).
var clampTable = nft.Table{Family: nft.FamilyIPv6, Name: "weave"}

const (
	filterChain, clampChain = "multicast", "clamp"

	ipProtocol         = 9                // offset of the protocol in the IPv4 header (RFC 791, section 3.1)
	headers4, headers6 = 20 + 20, 40 + 20 // bytes of the IP and TCP headers
	minClampMTU        = 576
)

var unspecified = netns.Single(netip.IPv4Unspecified())

// Filter returns the multicast filter of a container's interface. mtu is the network's, or 0. A chain that another program has changed is
// reported as a filter that differs from the wanted one, so that the caller rewrites it.
func Filter(ns *netns.NS, device string, mtu int) (runtime.Filter, error) {
	conn, err := nft.Open(ns)
	if err != nil {
		return runtime.Filter{}, err
	}
	defer conn.Close()
	if exists, _, err := findFilter(conn); err != nil || !exists {
		return runtime.Filter{}, err
	}
	rules, err := conn.Rules(filterTable, filterChain)
	if err != nil {
		return runtime.Filter{}, err
	}
	var sources []netip.Prefix
	for _, r := range rules {
		if p, ok := readSource(r.Exprs); ok && p != unspecified {
			sources = append(sources, p)
		}
	}
	seen := runtime.FilterFor(sources)
	switch {
	case nft.Equal(rules, filterRules(seen, device, mtu)) && clamped6(conn, mtu):
		return seen, nil
	case len(sources) == 0 && len(rules) > 0:
		return runtime.Filter{}, nil // the wanted filter has no sources either
	}
	return runtime.Filter{On: true}, nil
}

// SetFilter atomically replaces or removes the multicast filter of a container's interface, and with it the MSS clamp.
func SetFilter(ns *netns.NS, device string, mtu int, want runtime.Filter) error {
	conn, err := nft.Open(ns)
	if err != nil {
		return err
	}
	defer conn.Close()
	exists, chains, err := findFilter(conn)
	b := filterTable.Batch()
	switch {
	case err != nil || !want.On && !exists:
		return err
	case want.On:
		replaceInputChain(b, filterChain, filterRules(want, device, mtu)...)
	case chains == 1:
		b.DelTable()
	default: // another program has chains in a table of this name
		b.FlushChain(filterChain)
		b.DelChain(filterChain)
	}
	if err := conn.Commit(b); err != nil {
		return err
	}
	return clamp6(conn, want.On, mtu)
}

// findFilter reports whether the filter's chain exists, and how many chains its table has.
func findFilter(conn *nft.Conn) (exists bool, chains int, err error) {
	list, err := conn.Chains(filterTable.Family)
	for _, c := range list {
		if c.Table.Name == filterTable.Name {
			chains++
			exists = exists || c.Name == filterChain
		}
	}
	return exists, chains, err
}

// replaceInputChain makes a base chain of the input hook contain exactly these rules. It leaves the table's other chains alone.
func replaceInputChain(b *nft.Batch, chain string, rules ...nft.Expr) {
	b.AddTable()
	b.AddBaseChain(chain, nft.Hook{Num: nft.Input})
	b.FlushChain(chain)
	for _, r := range rules {
		b.Rule(chain, r)
	}
}

func filterRules(f runtime.Filter, device string, mtu int) (rules []nft.Expr) {
	add := func(parts ...nft.Expr) { rules = append(rules, nft.Seq(parts...)) }
	if mtu >= minClampMTU {
		add(clampRule(mtu - headers4))
	}
	add(nft.Subnet(unix.NFT_CMP_NEQ, nft.IPv4.Dest, runtime.Multicast()), nft.Accept())
	add(nft.Network(ipProtocol, 1, nft.R0), nft.Is(nft.R0, unix.IPPROTO_IGMP), nft.Accept())
	add(nft.From(unspecified), nft.Accept())
	for _, source := range f.Sources {
		add(nft.From(source), nft.Accept())
	}
	add(nft.MetaIs(unix.NFT_META_IIFNAME, nft.IfName(device)...), nft.Count(), nft.Drop())
	return rules
}

// readSource returns the prefix of a rule that begins with nft.From. It does not check the rest of the rule.
func readSource(rule []expr.Any) (netip.Prefix, bool) {
	if len(rule) < 3 {
		return netip.Prefix{}, false
	}
	from, isPayload := rule[0].(*expr.Payload)
	mask, isMask := rule[1].(*expr.Bitwise)
	network, isCmp := rule[2].(*expr.Cmp)
	if !isPayload || !isMask || !isCmp || from.Offset != nft.IPv4.Source {
		return netip.Prefix{}, false
	}
	addr, ok := netip.AddrFromSlice(network.Data)
	bits, length := net.IPMask(mask.Mask).Size()
	if !ok || !addr.Is4() || length != addr.BitLen() {
		return netip.Prefix{}, false
	}
	return netip.PrefixFrom(addr, bits), true
}

// clampRule lowers the MSS option of a SYN (RFC 9293, section 3.2).
func clampRule(mss int) nft.Expr {
	const optionMSS, valueAt = 2, 2
	syn := nft.Seq(nft.Proto(unix.IPPROTO_TCP), nft.Transport(tcpFlagsAt, 1, nft.R0), nft.Mask(nft.R0, tcpSYN), nft.IsNot(nft.R0, 0))
	store := nft.Expr{&expr.Exthdr{SourceRegister: nft.R0, Type: optionMSS, Offset: valueAt, Len: 2, Op: expr.ExthdrOpTcpopt}}
	return nft.Seq(syn, notFromLoopback(), nft.Constant(nft.R0, nft.U16(uint16(mss))...), store)
}

func notFromLoopback() nft.Expr { return nft.MetaIsNot(unix.NFT_META_IIFNAME, nft.IfName("lo")...) }

// clamped6 reports whether the IPv6 clamp is as wanted. It reports true if nf_tables lacks IPv6.
func clamped6(conn *nft.Conn, mtu int) bool {
	if _, err := conn.Chains(nft.FamilyIPv6); err != nil || mtu < minClampMTU {
		return true
	}
	rules, err := conn.Rules(clampTable, clampChain)
	return err == nil && nft.Equal(rules, []nft.Expr{clampRule(mtu - headers6)})
}

// clamp6 writes or removes the IPv6 clamp. It does nothing if nf_tables lacks IPv6.
func clamp6(conn *nft.Conn, on bool, mtu int) error {
	if _, err := conn.Chains(nft.FamilyIPv6); err != nil {
		return nil
	}
	b := clampTable.Batch()
	if on && mtu >= minClampMTU {
		replaceInputChain(b, clampChain, clampRule(mtu-headers6))
	} else {
		b.DropTable()
	}
	if err := conn.Commit(b); !errors.Is(err, unix.EOPNOTSUPP) {
		return err
	}
	return nil
}
