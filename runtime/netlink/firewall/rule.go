package firewall

import (
	"net/netip"

	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// ruleExpr translates a rule. inet says that the table has both IP versions, so that a rule for one of them must name it. Tables of a
// single version belong to iptables.
func ruleExpr(r runtime.Rule, inet bool) nft.Expr {
	var out nft.Expr
	add := func(when bool, parts ...nft.Expr) {
		if when {
			out = append(out, nft.Seq(parts...)...)
		}
	}
	v4, v6 := r.Families()
	add(inet && !v6 && v4, nft.IPv4.Match())
	add(inet && !v4 && v6, nft.IPv6.Match())
	add(r.In != "", nft.MetaIs(unix.NFT_META_IIFNAME, []byte(r.In+"\x00")...))
	add(r.InPrefix != "", nft.MetaIs(unix.NFT_META_IIFNAME, []byte(r.InPrefix)...))
	add(r.NotIn != "", nft.MetaIsNot(unix.NFT_META_IIFNAME, []byte(r.NotIn+"\x00")...))
	add(r.Out != "", nft.MetaIs(unix.NFT_META_OIFNAME, []byte(r.Out+"\x00")...))
	add(r.OutPrefix != "", nft.MetaIs(unix.NFT_META_OIFNAME, []byte(r.OutPrefix)...))
	add(r.NotOut != "", nft.MetaIsNot(unix.NFT_META_OIFNAME, []byte(r.NotOut+"\x00")...))
	add(r.Mark != 0, nft.MetaIs(unix.NFT_META_MARK, nft.Native32(r.Mark)...))
	add(!r.Past.IsZero(), nft.Link(0, 6, nft.R0), nft.IsNot(nft.R0, r.Past[:]...), nft.Link(0, 1, nft.R0), nft.Mask(nft.R0, 1), nft.Is(nft.R0, 0))
	add(r.Established, ctBits(unix.NFT_CMP_NEQ, expr.CtKeySTATE, expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED))
	add(r.Uninvited, uninvited())
	add(r.Routed, nft.MetaIsNot(unix.NFT_META_IIF, 0, 0, 0, 0))
	add(r.Unrouted, nft.MetaIs(unix.NFT_META_IIF, 0, 0, 0, 0))
	add(r.FromHost, isLocal(true))
	for i, p := range []netip.Prefix{r.Source, r.NotSource, r.Destination, r.NotDest} {
		if ip := nft.IPOf(p.Addr()); p.IsValid() {
			add(true, nft.Subnet([]uint32{unix.NFT_CMP_EQ, unix.NFT_CMP_NEQ}[i%2], []uint32{ip.Source, ip.Dest}[i/2], p))
		}
	}
	add(r.Port.Local, isLocal(false))
	out = nft.Seq(out, matchPort(r.Port, inet), matchReply(r.Reply))
	add(r.DNATed, ctBits(unix.NFT_CMP_NEQ, expr.CtKeySTATUS, ctStatusDNAT))
	return nft.Seq(out, action(r))
}

// matchPort matches the protocol and destination port. In a table of iptables it uses the iptables match, because versions before 1.8.8
// would list the rule without its port.
func matchPort(m runtime.PortMatch, inet bool) nft.Expr {
	proto := nft.Proto(protoNumber(m.Proto))
	anyPort, port := [2]uint16{0, 0xffff}, [2]uint16{m.Port, m.Port}
	switch {
	case m.Proto == "":
		return nft.OneIn(m.OneIn)
	case inet:
		return nft.Seq(proto, nft.DestPort(m.Port), nft.OneIn(m.OneIn))
	case m.Proto == "udp":
		return append(proto, &expr.Match{Name: m.Proto, Info: &xt.Udp{SrcPorts: anyPort, DstPorts: port}})
	}
	return append(proto, &expr.Match{Name: m.Proto, Info: &xt.Tcp{SrcPorts: anyPort, DstPorts: port}})
}

// tcpFlagsAt is the offset of the flags in the TCP header (RFC 9293, section 3.1).
const tcpFlagsAt = 13

// TCP flags.
const tcpFIN, tcpSYN, tcpRST, tcpACK = 0x01, 0x02, 0x04, 0x10

// matchReply matches a kind of runtime.Reply.
func matchReply(r runtime.Reply) nft.Expr {
	icmpType := nft.Transport(0, 1, nft.R0)
	switch r {
	case runtime.ReplyTCP:
		return nft.Seq(nft.Proto(unix.IPPROTO_TCP),
			nft.Transport(tcpFlagsAt, 1, nft.R0), nft.Mask(nft.R0, tcpSYN|tcpACK), nft.IsNot(nft.R0, tcpSYN))
	case runtime.ReplyICMP: // all but echo and timestamp requests (RFC 792)
		return nft.Seq(nft.Proto(unix.IPPROTO_ICMP), icmpType, nft.IsNot(nft.R0, 8), nft.IsNot(nft.R0, 13))
	case runtime.ReplyICMPv6: // all but echo requests (RFC 4443)
		return nft.Seq(nft.Proto(unix.IPPROTO_ICMPV6), icmpType, nft.IsNot(nft.R0, 128))
	case runtime.ReplyIGMP:
		return nft.Proto(unix.IPPROTO_IGMP)
	}
	return nil
}

// action translates the rule's verdict. All but the lookup in portsMap count their packets.
func action(r runtime.Rule) nft.Expr {
	do := nft.Accept()
	switch r.Verdict {
	case runtime.ByPort: // a stale copy would take the ports from the host, and send their packets to the wrong place
		unsaved := nft.Unsaved()
		if r.Place == runtime.Prerouting {
			unsaved = nft.UnsavedIncoming()
		}
		return nft.Seq(unsaved, nft.L4Proto(nft.R0), nft.Transport(2, 2, nft.Reg(1)), nft.JumpBy(portsMap.Name))
	case runtime.Clamp:
		do = clampRule(max(r.MTU, minClampMTU) - headers6)
	case runtime.DNAT:
		do = nft.DNAT(r.To)
	case runtime.Masquerade:
		do = nft.Masquerade()
	case runtime.Return:
		do = nft.Return()
	case runtime.NoTrack:
		do = nft.NoTrack()
	case runtime.Drop:
		do = nft.Drop()
	}
	return nft.Seq(nft.Count(), do)
}

// ctStatusDNAT is IPS_DST_NAT (include/uapi/linux/netfilter/nf_conntrack_common.h).
const ctStatusDNAT = 1 << 5

// ctBits compares some bits of the packet's connection state with zero: NFT_CMP_NEQ matches if any is set, NFT_CMP_EQ if none is.
func ctBits(op uint32, key expr.CtKey, bits uint32) nft.Expr {
	return nft.Seq(nft.Expr{&expr.Ct{Key: key, Register: nft.R0}},
		nft.Mask(nft.R0, nft.Native32(bits)...), nft.Compare(op, nft.R0, 0, 0, 0, 0))
}

// uninvited matches packets that are neither replies nor on their way to a published port.
func uninvited() nft.Expr {
	return nft.Seq(ctBits(unix.NFT_CMP_EQ, expr.CtKeySTATE, expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED),
		ctBits(unix.NFT_CMP_EQ, expr.CtKeySTATUS, ctStatusDNAT))
}

// isLocal matches if the source or the destination is an address of the host.
func isLocal(source bool) nft.Expr {
	load := nft.Expr{&expr.Fib{Register: nft.R0, ResultADDRTYPE: true, FlagSADDR: source, FlagDADDR: !source}}
	return nft.Seq(load, nft.Is(nft.R0, nft.Native32(unix.RTN_LOCAL)...))
}
