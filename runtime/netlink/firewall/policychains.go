package firewall

import (
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/fastdp"
	"weave.example/weave/runtime/netlink/nft"
)

// chains generates all chains with their rules.
func (p *program) chains() {
	if p.ofPods() {
		p.podHooks()
	} else {
		p.hooks()
	}
	p.remembered()
	for _, f := range p.families() {
		p.first(f)
		p.needed(f)
		p.cutting(f)
		p.whole(f)
		p.redo(f)
		p.denied(f)
		p.rules(variant{f, false})
		p.rules(variant{f, true})
	}
}

// remembered generates the sets of the present generation, and all chains that use them.
func (p *program) remembered() {
	p.generationSets()
	for _, f := range p.families() {
		p.known(f)
		p.seeing(f)
		p.closing(f, false)
		p.closing(f, true)
		p.fragments(f)
		p.errors(f)
		p.uncrowd(f)
		p.note(f, f.set("allowed"), false)
		p.note(f, f.set("answer"), true)
		if !p.ofPods() {
			p.hairpins(f)
		}
	}
}

// hooks generates the base chains of the network's policy.
func (p *program) hooks() {
	// Heartbeats of the kernel path are between hosts, and no bridge forwards them.
	p.rule("input", nft.Link(0, 6, nft.R0), nft.Is(nft.R0, fastdp.HeartbeatMAC...), nft.EtherType(fastdp.HeartbeatType), nft.Accept())
	hooks := []string{"input", "forward", "output"}
	for _, name := range hooks {
		p.skipOtherBridges(name)
	}
	p.host()
	for _, name := range hooks {
		p.entry(name)
	}
}

// entry dispatches frames by EtherType. It drops tagged frames.
func (p *program) entry(chain string) {
	for _, f := range p.families() {
		p.rule(chain, nft.EtherType(f.etherType), nft.Goto(f.set("known")))
	}
	p.rule(chain, nft.EtherType(unix.ETH_P_ARP), nft.Accept())
	p.dropTagged(chain)
	if p.policy.Allow {
		p.rule(chain, nft.CountIn(countOther), nft.Accept())
	} else {
		p.rule(chain, nft.CountIn(countOther), p.drop())
	}
}

func (p *program) dropTagged(chain string) {
	for _, tag := range vlanTags {
		p.rule(chain, nft.EtherType(tag), nft.CountIn(countTagged), p.drop())
	}
}

// known accepts the packets of flows that were allowed since the last change. Updating a full set ends a rule, so the last accepting rule
// updates nothing.
func (p *program) known(f *family) {
	c, fast, flows := f.set("known"), p.current(f, "fast"), f.set("flows")
	forth, back := f.key(false), f.key(true)
	notTCP := f.notTCP()
	longer := func(by time.Duration) nft.Expr { // by is the longest timeout of the protocol, see expire
		return nft.Seq(nft.Change(nft.SetUpdate, fast, by), nft.Change(nft.SetUpdate, flows, by), nft.Accept())
	}
	p.rule(c, f.fragment(0x3fff, 0xfff9), nft.Jump(f.set("pieces")))
	p.rule(c, f.tcpFlags(tcpFIN|tcpSYN|tcpRST, false), forth, nft.InSet(fast, nft.R0), longer(flowTCP))
	p.rule(c, f.tcpFlags(tcpFIN|tcpRST, true), forth, nft.InSet(fast, nft.R0), nft.Goto(f.closingChain(false)))
	p.rule(c, f.tcpFlags(tcpFIN|tcpRST, true), back, nft.InSet(fast, nft.R0), nft.Goto(f.closingChain(true)))
	p.rule(c, f.opens(), back, nft.InSet(fast, nft.R0), nft.Goto(f.set("first")))
	// The server's answer establishes a connection, because the flow cache may hide all that follows.
	p.rule(c, f.accepts(), back, nft.InSet(fast, nft.R0), longer(flowTCP))
	if p.ofPods() { // replies keep a pod's flow alive, as in the kernel's connection tracking
		p.rule(c, notTCP, back, nft.InSet(fast, nft.R0), longer(flowNew))
	}
	p.rule(c, back, nft.InSet(fast, nft.R0), nft.Accept())
	p.rule(c, f.tcpFlags(tcpSYN, true), forth, nft.InSet(fast, nft.R0), f.reopen(), expire(fast, flowSynSent), expire(flows, flowSynSent), nft.Accept())
	p.rule(c, notTCP, forth, nft.InSet(fast, nft.R0), longer(flowNew))
	p.rule(c, forth, nft.InSet(fast, nft.R0), nft.Accept())
	p.rule(c, nft.Goto(f.set("first")))
}

// fragmentSets hold the packets whose first fragment was accepted. A stream of large datagrams fills the first set. The second one keeps
// up with it, because its elements expire soon.
var fragmentSets = []struct {
	kind    string
	timeout time.Duration
}{{"cut", flowFragments}, {"cutspill", spillSet.period}}

// cutting records a first fragment in the first of the fragmentSets that has room.
func (p *program) cutting(f *family) {
	for _, s := range fragmentSets {
		p.rule(f.set("cutting"), f.fragmentKey(), nft.Change(nft.SetUpdate, f.set(s.kind), s.timeout), nft.Return())
	}
}

// fragments accepts later fragments if the first one was accepted, and records the first fragments of known flows.
func (p *program) fragments(f *family) {
	c := f.set("pieces")
	for _, s := range fragmentSets {
		p.rule(c, f.laterFragment(), f.fragmentKey(), nft.InSet(f.set(s.kind), nft.R0), nft.Accept())
	}
	p.rule(c, f.laterFragment(), nft.CountIn(countFragments), p.drop())
	known := nft.Seq(nft.InSet(p.current(f, "fast"), nft.R0), nft.Goto(f.set("needed")))
	p.rule(c, f.key(false), known)
	p.rule(c, f.opens(), nft.Return()) // a SYN is never a reply
	p.rule(c, f.key(true), known)
}

// first judges a packet that may start a flow, after the essential protocols.
func (p *program) first(f *family) {
	c := f.set("first")
	p.needs(f, c)
	for _, kind := range f.errorTypes {
		p.rule(c, f.icmpIs(kind), nft.Jump(f.set("error")))
	}
	p.rule(c, f.opens(), nft.Goto(f.set("rules"))) // a SYN is never a reply
	flows := f.set("flows")
	p.rule(c, f.icmpIs(f.echoReply), f.echoKey(true), nft.InSet(flows, nft.R0), nft.Goto(f.set("redo")))
	p.rule(c, f.key(true), nft.InSet(flows, nft.R0), nft.Goto(f.set("redo")))
	p.rule(c, f.bare(), f.bareKey(true), nft.InSet(flows, nft.R0), nft.Goto(f.set("redo")))
	p.rule(c, nft.Jump(f.set("uncrowd")))
	if !p.ofPods() {
		p.hairpinReplies(f, c)
	}
	p.midway(f, c)
	p.rule(c, nft.Jump(f.set("whole")))
	p.rule(c, nft.Goto(f.set("rules")))
}

func (f *family) notTCP() nft.Expr {
	return nft.Seq(nft.L4Proto(f.spare()), nft.IsNot(f.spare(), unix.IPPROTO_TCP))
}

// bare matches the protocols whose flows have a bareKey.
func (f *family) bare() nft.Expr { return nft.Seq(f.noPorts(), nft.IsNot(f.spare(), f.icmp)) }

func (f *family) noPorts() nft.Expr {
	return nft.Seq(
		nft.L4Proto(f.spare()),
		nft.IsNot(f.spare(), unix.IPPROTO_TCP), nft.IsNot(f.spare(), unix.IPPROTO_UDP), nft.IsNot(f.spare(), unix.IPPROTO_SCTP),
	)
}

// whole drops TCP, UDP and SCTP packets that are too short to have ports.
func (p *program) whole(f *family) {
	c := f.set("whole")
	p.rule(c, f.noPorts(), nft.Return())
	p.rule(c, nft.Transport(2, 2, f.spare()), nft.Compare(unix.NFT_CMP_GTE, f.spare(), 0, 0), nft.Return())
	p.rule(c, nft.CountIn(countMalformed), p.drop())
}

// redo judges a reply's flow again. A flow that is no longer allowed stays until it expires. Its next reply would otherwise start a flow in
// the other direction, and the client's packets would pass as replies to that.
func (p *program) redo(f *family) {
	c := f.set("redo")
	if !p.ofPods() {
		p.recheckHairpin(f, c)
	}
	p.rule(c, nft.Goto(f.set("again")))
	if c = f.set("refuse"); p.policy.Audit { // the client's next packet is recorded
		p.rule(c, nft.Goto(f.set("needed")))
		return
	}
	p.rule(c, p.record(f, true))
	p.rule(c, nft.Drop())
}

// needs accepts the essential protocols: DHCP, IGMP and MLD, neighbour discovery, and weave's DNS.
func (p *program) needs(f *family, c string) {
	p.dhcp(f, c)
	if f.Size == 16 {
		p.rule(c, f.protoIs(f.icmp), nft.Transport(0, 1, f.spare()), nft.Compare(unix.NFT_CMP_GTE, f.spare(), 130),
			nft.Compare(unix.NFT_CMP_LTE, f.spare(), 137), nft.Accept())
		p.rule(c, f.icmpIs(143), nft.Accept())
		return
	}
	p.rule(c, f.protoIs(unix.IPPROTO_IGMP), nft.Accept())
	p.names(f, c)
}

// names accepts DNS to and from this host's service addresses. A packet from such an address that arrives over the kernel path is forged.
func (p *program) names(f *family, c string) {
	if !p.fw.servesNames || p.ofPods() {
		return
	}
	from, to := nft.From(runtime.ServiceRange()), nft.To(runtime.ServiceRange())
	p.rule(c, from, nft.MetaIs(unix.NFT_META_IIFNAME, []byte(fastdp.DevicePrefix(p.fw.bridge))...), nft.Drop())
	for _, proto := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
		p.rule(c, f.protoIs(proto), nft.Transport(2, 2, f.spare()), nft.Is(f.spare(), 0, 53), to, nft.Goto(f.set("needed")))
		p.rule(c, f.protoIs(proto), nft.Transport(0, 2, f.spare()), nft.Is(f.spare(), 0, 53), from, nft.Goto(f.set("needed")))
	}
}

// errorHead is the length of an ICMP error's header, which the quoted packet follows.
const errorHead = 8

// plainInside matches ICMP errors that quote a packet without IP options.
func (f *family) plainInside() nft.Expr {
	if f.Size == 16 {
		return nft.Seq(nft.Transport(errorHead, 1, f.spare()), nft.Mask(f.spare(), 0xf0), nft.Is(f.spare(), 0x60))
	}
	return nft.Seq(nft.Transport(errorHead, 1, f.spare()), nft.Is(f.spare(), 0x45))
}

// errors accepts ICMP errors that quote a packet of a known flow, in either direction, and go to that packet's sender.
func (p *program) errors(f *family) {
	c, plain := f.set("error"), f.plainInside()
	accept := nft.Seq(nft.InSet(p.current(f, "fast"), nft.R0), nft.Accept())
	quotedProto := func(to uint32) nft.Expr { return nft.Transport(errorHead+f.innerProto, 1, to) }
	quotedPayload := func(offset, length, to uint32) nft.Expr { return nft.Transport(errorHead+f.inner+offset, length, to) }
	ends := func(from, to uint32) nft.Expr {
		return nft.Seq(nft.Unsaved(), nft.Network(f.Dest, f.Size, from), nft.Transport(errorHead+f.Dest, f.Size, to), quotedProto(f.keyProto()))
	}
	forth, back := ends(f.keySource(), f.keyDest()), ends(f.keyDest(), f.keySource())
	p.rule(c, plain, forth, quotedPayload(0, 2, f.keySport()), quotedPayload(2, 2, f.keyDport()), accept)
	p.rule(c, plain, back, quotedPayload(0, 2, f.keyDport()), quotedPayload(2, 2, f.keySport()), accept)

	isICMP := nft.Seq(quotedProto(f.spare()), nft.Is(f.spare(), f.icmp), quotedPayload(0, 1, f.spare()))
	echoID := nft.Seq(quotedPayload(4, 2, f.keySport()), zero(f.keyDport()))
	p.rule(c, plain, isICMP, nft.Is(f.spare(), f.echo), forth, echoID, accept)
	p.rule(c, plain, isICMP, nft.Is(f.spare(), f.echoReply), back, echoID, accept)

	isOther := quotedProto(f.spare())
	for _, proto := range []byte{unix.IPPROTO_TCP, unix.IPPROTO_UDP, unix.IPPROTO_SCTP, f.icmp} {
		isOther = nft.Seq(isOther, nft.IsNot(f.spare(), proto))
	}
	p.rule(c, plain, isOther, forth, zero(f.keySport()), zero(f.keyDport()), accept)
	p.rule(c, plain, isOther, back, zero(f.keySport()), zero(f.keyDport()), accept)
}

// note records a first fragment and the flow, and accepts the packet. If the flow sets are full, it falls back to crowd.
func (p *program) note(f *family, c string, back bool) {
	p.rule(c, f.firstFragment(), nft.Jump(f.set("cutting")))
	p.rule(c, f.tcpFlags(tcpFIN|tcpRST, true), f.key(back), nft.InSet(f.set("flows"), nft.R0), nft.Goto(f.closingChain(back)))
	rememberTCP := func(match nft.Expr, timeout time.Duration) {
		if !back { // a known connection keeps its timeout
			p.rule(c, match, f.key(false), nft.NotInSet(f.set("flows"), nft.R0), expire(f.set("flows"), timeout))
		}
		p.rule(c, match, f.key(back), expire(p.current(f, "fast"), timeout), nft.Accept())
	}
	once, echo := flowOnce, f.echo
	if back { // the flow has had a reply
		once, echo = flowNew, f.echoReply
		unclosed := nft.Seq(f.key(false), nft.NotInSet(f.set("half"), nft.R0), f.key(true), nft.NotInSet(f.set("half"), nft.R0))
		p.rule(c, f.accepts(), unclosed, nft.InSet(f.set("flows"), nft.R0), nft.Change(nft.SetUpdate, f.set("flows"), flowTCP))
	} else {
		// A datagram that may be a reply records no flow, which would let the real client's packets pass as replies.
		p.rule(c, f.mayAnswer("inflight"), nft.Accept())
		// A new connection replaces one in the other direction between the same ports.
		p.rule(c, f.opens(), f.key(true), nft.Change(nft.SetDelete, f.set("flows"), 0), nft.Change(nft.SetDelete, p.current(f, "fast"), 0))
		asks := nft.Seq(f.loadFlags(tcpFIN|tcpSYN|tcpRST), nft.Is(f.spare(), tcpSYN))
		p.rule(c, asks, f.reopen())
		rememberTCP(asks, flowSynSent)
	}
	rememberTCP(f.tcpFlags(tcpFIN|tcpRST, false), flowNew) // it may be the last segment
	remember := func(match, key nft.Expr) {
		if !back { // a full set ends the rule: replies without ports are looked up only there, and in the overflow sets
			key = nft.Seq(key, expire(f.set("flows"), once))
		}
		p.rule(c, match, key, expire(p.current(f, "fast"), once), nft.Accept())
	}
	for _, proto := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_SCTP} {
		remember(f.protoIs(proto), f.key(back))
	}
	remember(f.icmpIs(echo), f.echoKey(back))
	remember(f.bare(), f.bareKey(back))
	if !back {
		p.crowd(f, c)
	}
	p.rule(c, nft.Accept())
}

// dhcp accepts DHCP regardless of the policy (RFC 2131, RFC 8415): requests to the broadcast address or a host, and replies from a host.
func (p *program) dhcp(f *family, c string) {
	client, server, everybody := uint16(68), uint16(67), netip.AddrFrom4([4]byte{255, 255, 255, 255})
	if f.Size == 16 {
		client, server, everybody = 546, 547, netip.MustParseAddr("ff02::1:2")
	}
	ports := func(from, to uint16) nft.Expr {
		return nft.Seq(f.protoIs(unix.IPPROTO_UDP), nft.Transport(0, 4, f.spare()), nft.Is(f.spare(), append(nft.U16(from), nft.U16(to)...)...))
	}
	needed := nft.Goto(f.set("needed"))
	p.rule(c, ports(client, server), nft.Network(f.Dest, f.Size, nft.R0), nft.Is(nft.R0, everybody.AsSlice()...), needed)
	for i := range p.policy.Sides {
		if !p.policy.Sides[i].Hosts {
			continue
		}
		for _, host := range p.side(variant{f, false}, i, true) {
			p.rule(c, ports(client, server), host, needed)
		}
		for _, host := range p.side(variant{f, false}, i, false) {
			p.rule(c, ports(server, client), host, needed)
		}
	}
}

// needed accepts a packet without consulting the rules, and records a first fragment.
func (p *program) needed(f *family) {
	c := f.set("needed")
	p.rule(c, f.firstFragment(), nft.Jump(f.set("cutting")))
	p.rule(c, nft.Accept())
}
