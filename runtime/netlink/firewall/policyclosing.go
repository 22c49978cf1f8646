package firewall

import "weave.example/weave/runtime/netlink/nft"

// A TCP connection ends with a FIN from each side, or with a RST. After the first FIN the other side may go on sending (RFC 9293, section
// 3.6), so the flow keeps its timeout. The set half4 holds the source, destination, protocol and ports of that FIN, or of a RST.
//
// A closed flow has a short timeout. Its next segment is judged like a first packet, which does not extend that. Its element of half4 stays
// as long, so that a repeated FIN does not count as the first.

// closingChain returns the name of the chain for a FIN or RST of the client, or with back of the server.
func (f *family) closingChain(back bool) string {
	if back {
		return f.set("closingback")
	}
	return f.set("closing")
}

// closing accepts a FIN or RST of a known flow that is allowed, and records it. If the set half4 is full, the first FIN closes the flow.
func (p *program) closing(f *family, back bool) {
	c := f.closingChain(back)
	fast := p.current(f, "fast")
	flows := f.set("flows")
	half := f.set("half")
	own := f.key(false)
	record := nft.Seq(own, nft.Change(nft.SetAdd, half, flowTCP))
	otherSends := nft.Seq(f.key(true), nft.NotInSet(half, nft.R0))
	staysOpen := nft.Seq(f.tcpFlags(tcpRST, false), otherSends)

	p.rule(c, staysOpen, own, nft.InSet(half, nft.R0), nft.Accept())
	var renew nft.Expr
	if !back {
		p.rule(c, staysOpen, own, nft.InSet(fast, nft.R0), nft.Change(nft.SetUpdate, fast, flowTCP))
		renew = nft.Seq(own, nft.Change(nft.SetUpdate, flows, flowTCP))
	}
	p.rule(c, staysOpen, record, otherSends, renew, nft.Accept()) // another processor may have the other FIN

	p.rule(c, f.tcpFlags(tcpRST, true), record)
	for _, key := range []nft.Expr{own, f.key(true)} {
		p.rule(c, key, nft.InSet(half, nft.R0), expire(half, flowClosed))
	}
	led := f.set("led")
	hairpin := nft.Seq(nft.InSet(led, nft.R0), nft.Change(nft.SetUpdate, led, flowClosed))
	p.rule(c, f.key(back), nft.Change(nft.SetDelete, fast, 0), expire(flows, flowClosed), hairpin)
	p.rule(c, nft.Accept())
}

// reopen forgets the FIN or RST of an earlier connection between the same ports. It leaves the packet's key loaded.
func (f *family) reopen() nft.Expr {
	forget := nft.Change(nft.SetDelete, f.set("half"), 0)
	return nft.Seq(f.key(true), forget, f.key(false), forget)
}
