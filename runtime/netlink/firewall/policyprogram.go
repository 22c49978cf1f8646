package firewall

import (
	"fmt"
	"hash/fnv"
	"net/netip"
	"slices"
	"strings"
	"time"

	"go4.org/netipx"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/nft"
	"weave.example/weave/stack/tally"
)

// The network's policy is a table of the family bridge. It makes the same checks as package stack/filter, in the same order. It tracks
// flows in sets, because many kernels lack nf_conntrack_bridge.
//
//	forward, input, output      drop VLAN tags, apply the default to all but IP and ARP; for prerouting see policyhost.go
//	  └► known4                 accepts flows that were allowed since the last change, and their replies
//	       │  pieces4           accepts later fragments if the first one was accepted
//	       ├► closing4          records a FIN or RST, see policyclosing.go
//	       └► first4            accepts essential protocols, DNS, and ICMP errors about flows
//	            ├► redo4        judges the reply to an older flow by again4, which has the rules reversed
//	            └► rules4       the policy's rules in the order of its plan (runtime.PlanPolicy), then the default
//	                 │               with labels: their rules, and the above in rest-rules4
//	                 │  seeing4 records the addresses, see policyseen.go
//	                 │  run4-…  a run of rules, named after its content
//	                 ├► denied4      counts the packet by client and service, and drops it
//	                 └► allowed4     records the flow
//
// flows4 holds all unexpired flows, and fast4-N those that generation N of the policy and its members has allowed. A key is the source,
// destination, protocol and ports of a flow's first packet. See policycrowd.go for the flows that do not fit. The chains
// and sets for IPv6 have 6 in place of 4.
//
// Each generation has its own sets, because a flush would miss the elements that packets renew while the transaction is under way.
//
// The command nft cannot express the keys of fragments, ICMP errors and echoes, see nft.Unsaved. A copy of the table therefore drops later
// fragments, and judges errors and echo replies like first packets.
const (
	policyPriority = -200 // before br_netfilter passes the frame to iptables
	policySuffix   = "-policy"
	flowSetSize    = 1 << 18

	flowSynSent   = 30 * time.Second // timeout for TCP until the server accepts
	flowOnce      = 60 * time.Second // for other protocols until the second packet
	flowNew       = 180 * time.Second
	flowTCP       = 3 * time.Hour
	flowClosed    = 60 * time.Second
	flowFragments = 30 * time.Second
)

// Names of the counters that belong to no rule.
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
	errorTypes      []byte // ICMP types that quote a packet (RFC 792, RFC 4443)
	inner           uint32 // length of the IP header that an ICMP error quotes
	innerProto      uint32 // offset of the protocol in that header
	routed          bool   // the rules are for a table of the family inet
}

var families = []*family{
	{nft.IPv4, unix.ETH_P_IP, unix.IPPROTO_ICMP, 8, 0, []byte{3, 11, 12}, 20, ipProtocol, false},
	{nft.IPv6, unix.ETH_P_IPV6, unix.IPPROTO_ICMPV6, 128, 129, []byte{1, 2, 3, 4}, 40, 6, false},
}

// families returns the families for the table's rules.
func (t podTable) families() []*family {
	v4, v6 := *families[0], *families[1]
	v4.routed, v6.routed = t.routed, t.routed
	return []*family{&v4, &v6}
}

func familyOf(a netip.Addr) *family {
	if a.Is4() {
		return families[0]
	}
	return families[1]
}

// The registers of a flow's key, or of a fragment's key.
func (f *family) keySource() uint32 { return nft.R0 }
func (f *family) keyDest() uint32   { return nft.Reg(f.Size / 4) }
func (f *family) keyProto() uint32  { return nft.Reg(2 * f.Size / 4) }
func (f *family) keySport() uint32  { return nft.Reg(2*f.Size/4 + 1) }
func (f *family) keyDport() uint32  { return nft.Reg(2*f.Size/4 + 2) }
func (f *family) keyLen() uint32    { return 2*f.Size + 12 }

// spare returns the first register after the key.
func (f *family) spare() uint32 { return nft.Reg(2*f.Size/4 + 3) }

// typed matches the packets of the family. It precedes a key with addresses, which the command nft would otherwise take for numbers.
func (f *family) typed() nft.Expr {
	if f.routed {
		return f.Match()
	}
	return nft.MetaIs(unix.NFT_META_PROTOCOL, nft.U16(f.etherType)...)
}

// ends loads the start of a key: the addresses and the protocol.
func (f *family) ends(back bool) nft.Expr {
	from, to := f.Source, f.Dest
	if back {
		from, to = to, from
	}
	return nft.Seq(f.typed(), nft.Network(from, f.Size, f.keySource()), nft.Network(to, f.Size, f.keyDest()), nft.L4Proto(f.keyProto()))
}

// key loads the key of the packet's flow, or with back of the flow that it replies to.
func (f *family) key(back bool) nft.Expr {
	sport, dport := uint32(0), uint32(2)
	if back {
		sport, dport = dport, sport
	}
	return nft.Seq(f.ends(back), nft.Transport(sport, 2, f.keySport()), nft.Transport(dport, 2, f.keyDport()))
}

// expire gives the flow whose key is loaded a timeout, and adds it to the set if necessary. It adds it with the longest timeout, because
// the kernel refuses to load an element that expires later than its first timeout allows.
func expire(set string, timeout time.Duration) nft.Expr {
	return nft.Seq(nft.Change(nft.SetAdd, set, flowTCP), nft.Change(nft.SetUpdate, set, timeout))
}

// zero clears a part of a key. Its rule must be nft.Unsaved.
func zero(register uint32) nft.Expr { return nft.Constant(register, 0, 0, 0, 0) }

// bareKey is like key for protocols without ports. It matches only a packet with two bytes of payload, because the command nft reads no
// other zero of the type of a port than a masked one.
func (f *family) bareKey(back bool) nft.Expr {
	noPort := func(to uint32) nft.Expr { return nft.Seq(nft.Transport(0, 2, to), nft.Mask(to, 0, 0)) }
	return nft.Seq(f.ends(back), noPort(f.keySport()), noPort(f.keyDport()))
}

// echoKey is like key for ICMP echo. The identifier takes the place of the source port.
func (f *family) echoKey(back bool) nft.Expr {
	return nft.Seq(nft.Unsaved(), f.ends(back), nft.Transport(4, 2, f.keySport()), zero(f.keyDport()))
}

// fragmentKey loads the fields that all fragments of a packet share.
func (f *family) fragmentKey() nft.Expr {
	out := nft.Seq(nft.Unsaved(), nft.Network(f.Source, f.Size, f.keySource()), nft.Network(f.Dest, f.Size, f.keyDest()))
	if f.Size == 4 {
		return nft.Seq(out, nft.Network(ipProtocol, 1, f.keyProto()), nft.Network(4, 2, f.keySport()), zero(f.keyDport()))
	}
	return nft.Seq(out, zero(f.keyProto()), nft.FragmentHeader(4, 4, f.keySport()), zero(f.keyDport()))
}

// fragment matches packets that have any of the masked bits set in their fragment offset and flags.
func (f *family) fragment(mask4, mask6 uint16) nft.Expr {
	if f.Size == 4 {
		return nft.Seq(nft.Network(6, 2, f.spare()), nft.Mask(f.spare(), nft.U16(mask4)...), nft.IsNot(f.spare(), 0, 0))
	}
	return nft.Seq(nft.FragmentHeader(2, 2, f.spare()), nft.Mask(f.spare(), nft.U16(mask6)...), nft.IsNot(f.spare(), 0, 0))
}

func (f *family) firstFragment() nft.Expr { return f.fragment(0x2000, 1) }
func (f *family) laterFragment() nft.Expr { return f.fragment(0x1fff, 0xfff8) }

// protoIs matches the transport protocol, without touching the key's registers.
func (f *family) protoIs(p byte) nft.Expr {
	return nft.Seq(nft.L4Proto(f.spare()), nft.Is(f.spare(), p))
}

// loadFlags matches TCP and loads some of its flags into the spare register.
func (f *family) loadFlags(mask byte) nft.Expr {
	return nft.Seq(f.protoIs(unix.IPPROTO_TCP), nft.Transport(tcpFlagsAt, 1, f.spare()), nft.Mask(f.spare(), mask))
}

// tcpFlags matches TCP segments that have any, or else none, of the flags in mask.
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

// accepts matches the second segment of a TCP connection: SYN and ACK, without FIN or RST.
func (f *family) accepts() nft.Expr {
	return nft.Seq(f.loadFlags(tcpFIN|tcpSYN|tcpRST|tcpACK), nft.Is(f.spare(), tcpSYN|tcpACK))
}

// ephemeral matches a packet from an ephemeral port to a lower one, or with back the reverse.
func (f *family) ephemeral(back bool) nft.Expr {
	client, server := uint32(0), uint32(2)
	if back {
		client, server = server, client
	}
	return nft.Seq(
		nft.Transport(server, 2, f.spare()), nft.Compare(unix.NFT_CMP_LT, f.spare(), nft.U16(tally.FirstEphemeral)...),
		nft.Transport(client, 2, f.spare()), nft.Compare(unix.NFT_CMP_GTE, f.spare(), nft.U16(tally.FirstEphemeral)...),
	)
}

// icmpIs matches an ICMP type.
func (f *family) icmpIs(kind byte) nft.Expr {
	return nft.Seq(f.protoIs(f.icmp), nft.Transport(0, 1, f.spare()), nft.Is(f.spare(), kind))
}

// counterName returns the name of a rule's counter. It is a hash, because the kernel limits the length of names.
func counterName(text string) string {
	h := fnv.New128a()
	_, _ = h.Write([]byte(text)) // a hash.Hash never fails
	return fmt.Sprintf("rule-%x", h.Sum(nil))
}

func (f *family) set(kind string) string { return kind + f.Suffix }

// current returns the name of a set of the present generation.
func (p *program) current(f *family, kind string) string {
	return fmt.Sprintf("%s-%d", f.set(kind), p.generation)
}

// dynamicSet returns a set whose elements come from packets or expire.
func (p *program) dynamicSet(f *family, kind string) nft.Set {
	s := nft.Set{
		Name: f.set(kind), KeyType: nft.Concat(f.Type, f.Type, nft.TypeProto, nft.TypePort, nft.TypePort), KeyLen: f.keyLen(),
		Flags: unix.NFT_SET_TIMEOUT | unix.NFT_SET_EVAL, Size: p.fw.flowLimit, Timeout: flowNew,
	}
	switch kind {
	case "turned":
		s.KeyType, s.KeyLen = nft.Concat(f.Type, nft.TypeProto, nft.TypePort), f.Size+8
	case "crowdrate", "spillrate":
		s.KeyType, s.KeyLen, s.Timeout = f.Type, f.Size, time.Second
	case "seen":
		s.KeyType, s.KeyLen, s.Timeout = f.Type, f.Size, 0
		s.Size = seenSize
	case "unseen":
		s.KeyType, s.KeyLen, s.Timeout = nft.TypeProto, 1, 0
	case "midway":
		s.KeyType, s.KeyLen, s.Timeout = nft.TypeProto, 1, midwayTime
	case "inflight":
		s.KeyType, s.KeyLen, s.Timeout = nft.TypeProto, 1, inFlightTime
	}
	return s
}

// generationSets registers the dynamic sets of the present generation.
func (p *program) generationSets() {
	for _, f := range families {
		for _, kind := range []string{"fast", crowdSet.kind, spillSet.kind, "renewed", "seen", "unseen"} {
			s := p.dynamicSet(f, kind)
			s.Name = p.current(f, kind)
			p.constants[s.Name] = constantSet{spec: s}
		}
	}
}

// dynamicSets adds the dynamic sets that survive a change of the policy.
func (p *program) dynamicSets() {
	addTally(p.Batch, denialSets)
	for _, f := range families {
		for _, kind := range dynamicKinds {
			p.AddSet(p.dynamicSet(f, kind))
		}
	}
}

var (
	dynamicKinds = []string{"flows", "half", "cut", "cutspill", "turned", "led", "midway", "inflight", "crowdrate", "spillrate"}
	denialKinds  = []string{deniedSet.name, deniedSet.bare().name, missedSet.name, budgetKind}
)

// isDynamic reports whether a set is one of the dynamicSets. Another program that deletes their elements only makes weave forget flows.
func isDynamic(set string) bool {
	if slices.ContainsFunc(forgedSets, func(s nft.Set) bool { return s.Name == set }) {
		return true
	}
	kind := strings.TrimRight(set, "46")
	return len(kind) == len(set)-1 && (slices.Contains(dynamicKinds, kind) || slices.Contains(denialKinds, kind))
}

// fewNets is the number of interval bounds up to which they are compared one by one instead of through a set.
const fewNets = 4

// intervals converts the family's subnets to the elements of an interval set: sorted, disjoint, and each followed by the address after it.
func (f *family) intervals(nets []netip.Prefix) []nft.Element {
	var own netipx.IPSetBuilder
	for _, n := range nets {
		if familyOf(n.Addr()) == f {
			own.AddPrefix(n)
		}
	}
	set, _ := own.IPSet() // the prefixes are valid
	var out []nft.Element
	for _, r := range set.Ranges() {
		out = append(out, nft.Element{Key: r.From().AsSlice()})
		if next := r.To().Next(); next.IsValid() {
			out = append(out, nft.Element{Key: next.AsSlice(), End: true})
		}
	}
	return out
}
