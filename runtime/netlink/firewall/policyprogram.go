package firewall

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/nft"
)

// The policy is a table of its own, of the family bridge, named after the bridge. It does what stack/filter does, in the same
// order, with sets in place of the table of flows: Linux knows no connections on a bridge (nf_conntrack_bridge) on many machines.
//
//	forward, input, output      VLAN tags drop; neither IP nor ARP: the default. What is for the host comes by prerouting, see policyhost.go
//	  └► known4                 a flow that was allowed since the last change, or an answer to one
//	       │  pieces4           fragments: those that follow pass if the first one did
//	       └► first4            what networks need, names, ICMP errors about flows
//	            ├► redo4        an answer to an older flow: again4 has the rules the other way round, would it still be allowed?
//	            └► rules4       the policy's rules by its plan (runtime.PlanPolicy), then the default
//	                 │  run4-…  some of the rules in their order, named after what is in them
//	                 └► allowed4     notes the flow
//
// fast4 has the flows allowed since the policy or its members last changed, flows4 all that have not expired; a key is source,
// destination, protocol and ports of a flow's first packet. crowd4 has what these two had no room for, without the port of who asked. The same
// again for IPv6.
const (
	policyPriority = -200 // before bridge-netfilter has the host's iptables look
	policySuffix   = "-policy"
	flowSetSize    = 1 << 18

	flowSynSent   = 30 * time.Second // of TCP, until the one who asks has an answer
	flowOnce      = 60 * time.Second // of others, until there is a second packet
	flowCrowd     = 60 * time.Second
	flowNew       = 180 * time.Second
	flowTCP       = 3 * time.Hour
	flowClosed    = 60 * time.Second
	flowFragments = 30 * time.Second
)

// Names of counters besides those of rules.
const (
	countDefault   = "default"
	countOther     = "other"
	countTagged    = "tagged"
	countMalformed = "malformed"
	countFragments = "fragments"

	countUntracked = "untracked"
)

// family describes the headers of IPv4 or IPv6.
type family struct {
	nft.IP
	etherType       uint16
	icmp            byte   // protocol number
	echo, echoReply byte   // ICMP types
	inner           uint32 // length of the IP header that an ICMP error quotes
	innerProto      uint32 // offset of the protocol in that header
}

var families = []*family{
	{nft.IPv4, unix.ETH_P_IP, unix.IPPROTO_ICMP, 8, 0, 20, ipProtocol},
	{nft.IPv6, unix.ETH_P_IPV6, unix.IPPROTO_ICMPV6, 128, 129, 40, 6},
}

func familyOf(a netip.Addr) *family {
	if a.Is4() {
		return families[0]
	}
	return families[1]
}

// Registers of a flow's key, or of that of a packet's fragments.
func (f *family) keySource() uint32 { return nft.R0 }
func (f *family) keyDest() uint32   { return nft.Reg(f.Size / 4) }
func (f *family) keyProto() uint32  { return nft.Reg(2 * f.Size / 4) }
func (f *family) keySport() uint32  { return nft.Reg(2*f.Size/4 + 1) }
func (f *family) keyDport() uint32  { return nft.Reg(2*f.Size/4 + 2) }
func (f *family) keyLen() uint32    { return 2*f.Size + 12 }

// spare is a register beside the key.
func (f *family) spare() uint32 { return nft.Reg(2*f.Size/4 + 3) }

// key loads the flow that a packet is of; back: that it answers.
func (f *family) key(back bool) nft.Expr {
	from, to, sport, dport := f.Source, f.Dest, uint32(0), uint32(2)
	if back {
		from, to, sport, dport = to, from, dport, sport
	}
	return nft.Seq(
		nft.Network(from, f.Size, f.keySource()), nft.Network(to, f.Size, f.keyDest()), nft.L4Proto(f.keyProto()),
		nft.Transport(sport, 2, f.keySport()), nft.Transport(dport, 2, f.keyDport()),
	)
}

// keyWith is key for protocols without ports: ICMP's identifier stands for one, or nothing does.
func (f *family) keyWith(back, echo bool) nft.Expr {
	sport := nft.Constant(f.keySport(), 0, 0, 0, 0)
	if echo {
		sport = nft.Transport(4, 2, f.keySport())
	}
	return nft.Seq(f.key(back)[:3], sport, nft.Constant(f.keyDport(), 0, 0, 0, 0))
}

// pieceKey loads what fragments of one packet have in common.
func (f *family) fragmentKey() nft.Expr {
	out := nft.Seq(nft.Network(f.Source, f.Size, f.keySource()), nft.Network(f.Dest, f.Size, f.keyDest()))
	if f.Size == 4 {
		return nft.Seq(out, nft.Network(ipProtocol, 1, f.keyProto()), nft.Network(4, 2, f.keySport()), nft.Constant(f.keyDport(), 0, 0, 0, 0))
	}
	return nft.Seq(out, nft.Constant(f.keyProto(), 0, 0, 0, 0), nft.FragmentHeader(4, 4, f.keySport()), nft.Constant(f.keyDport(), 0, 0, 0, 0))
}

// piece matches a fragment: the first of several, any that follows, or either.
func (f *family) fragment(mask4, mask6 uint16) nft.Expr {
	if f.Size == 4 {
		return nft.Seq(nft.Network(6, 2, f.spare()), nft.Mask(f.spare(), nft.U16(mask4)...), nft.IsNot(f.spare(), 0, 0))
	}
	return nft.Seq(nft.FragmentHeader(2, 2, f.spare()), nft.Mask(f.spare(), nft.U16(mask6)...), nft.IsNot(f.spare(), 0, 0))
}

func (f *family) firstFragment() nft.Expr { return f.fragment(0x2000, 1) }
func (f *family) laterFragment() nft.Expr { return f.fragment(0x1fff, 0xfff8) }

// protoIs matches the protocol behind all extension headers.
func (f *family) protoIs(p byte) nft.Expr {
	return nft.Seq(nft.L4Proto(f.spare()), nft.Is(f.spare(), p))
}

// loadFlags matches TCP and loads some of its flags into the spare register.
func (f *family) loadFlags(mask byte) nft.Expr {
	return nft.Seq(f.protoIs(unix.IPPROTO_TCP), nft.Transport(tcpFlagsAt, 1, f.spare()), nft.Mask(f.spare(), mask))
}

// tcpFlags matches segments of which any, or none, of the flags are set: FIN 1, SYN 2, RST 4.
func (f *family) tcpFlags(mask byte, any bool) nft.Expr {
	test := nft.Is(f.spare(), 0)
	if any {
		test = nft.IsNot(f.spare(), 0)
	}
	return nft.Seq(f.loadFlags(mask), test)
}

// opens matches the first segment of a TCP connection: SYN without FIN, RST or ACK.
func (f *family) opens() nft.Expr {
	return nft.Seq(f.loadFlags(tcpFIN|tcpSYN|tcpRST|tcpACK), nft.Is(f.spare(), tcpSYN))
}

// icmpIs matches a type of ICMP.
func (f *family) icmpIs(kind byte) nft.Expr {
	return nft.Seq(f.protoIs(f.icmp), nft.Transport(0, 1, f.spare()), nft.Is(f.spare(), kind))
}

// counterName is that of a rule's counter. The kernel takes no longer ones.
func counterName(text string) string {
	h := fnv.New128a()
	_, _ = h.Write([]byte(text)) // never fails, package hash
	return fmt.Sprintf("rule-%x", h.Sum(nil))
}

func (f *family) set(kind string) string { return kind + f.Suffix }

// dynamicSets are those that packets fill or time empties. They outlive a change of the policy.
func (p *program) dynamicSets() {
	for _, f := range families {
		for _, kind := range dynamicKinds {
			s := nft.Set{
				Name: f.set(kind), KeyType: nft.Concat(f.Type, f.Type, nft.TypeProto, nft.TypePort, nft.TypePort), KeyLen: f.keyLen(),
				Flags: unix.NFT_SET_TIMEOUT | unix.NFT_SET_EVAL, Size: p.limit, Timeout: flowNew,
			}
			switch kind {
			case "crowd":
				s.KeyType, s.KeyLen = nft.Concat(f.Type, f.Type, nft.TypeProto, nft.TypePort), 2*f.Size+8
			case "turned":
				s.KeyType, s.KeyLen = nft.Concat(f.Type, nft.TypeProto, nft.TypePort), f.Size+8
			case "midway":
				s.KeyType, s.KeyLen, s.Timeout = nft.TypeProto, 1, midwayTime
			case "inflight":
				s.KeyType, s.KeyLen, s.Timeout = nft.TypeProto, 1, inFlightTime
			}
			p.AddSet(s)
		}
	}
}

var dynamicKinds = []string{"fast", "flows", "cut", "crowd", "turned", "led", "midway", "inflight"}

// isDynamic tells sets that packets fill. What others take out of them is only forgotten.
func isDynamic(set string) bool {
	return slices.ContainsFunc(dynamicKinds, func(kind string) bool { return set == kind+"4" || set == kind+"6" })
}

// forgetFast has every flow judged anew.
func forgetFast(b *nft.Batch) {
	for _, f := range families {
		b.FlushSet(f.set("fast"))
		b.FlushSet(f.set("crowd"))
	}
}

// fewNets ends of subnets are compared one by one.
const fewNets = 4

// intervals makes subnets of the family what the kernel wants: sorted, apart, each with the address behind it.
func (f *family) intervals(nets []netip.Prefix) []nft.Element {
	var own []netip.Prefix
	for _, n := range nets {
		if familyOf(n.Addr()) == f {
			own = append(own, n)
		}
	}
	slices.SortFunc(own, func(a, b netip.Prefix) int { return cmp.Or(a.Addr().Compare(b.Addr()), a.Bits()-b.Bits()) })
	var out []nft.Element
	var last netip.Addr // of the interval before
	for _, n := range own {
		end := lastOf(n)
		if last.IsValid() && end.Compare(last) <= 0 {
			continue // prefixes overlap only if one has the other
		}
		if k := len(out); last.IsValid() && last.Next() == n.Addr() && k > 0 && out[k-1].End {
			out = out[:k-1]
		} else {
			out = append(out, nft.Element{Key: n.Addr().AsSlice()})
		}
		if next := end.Next(); next.IsValid() {
			out = append(out, nft.Element{Key: next.AsSlice(), End: true})
		}
		last = end
	}
	return out
}

// lastOf is the highest address of a subnet.
func lastOf(p netip.Prefix) netip.Addr {
	b := p.Addr().AsSlice()
	for i := p.Bits(); i < 8*len(b); i++ {
		b[i/8] |= 0x80 >> (i % 8)
	}
	a, _ := netip.AddrFromSlice(b)
	return a
}
