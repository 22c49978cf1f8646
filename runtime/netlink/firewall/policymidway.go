package firewall

import (
	"slices"
	"time"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/nft"
)

// A table is created with the first policy, so it has missed the start of older connections. If it took a reply for a first packet, it
// would judge the connection in the wrong direction. For a short time it therefore treats an unknown packet from a low to an ephemeral port
// as a possible reply. This guess never admits a new connection or a datagram that the rules deny.
//
// The sets midway4 and inflight4 hold the protocols for which the guess applies. Their elements expire in the kernel, even without a
// daemon.
const (
	midwayTime   = time.Minute // for TCP, whose connections may be idle
	inFlightTime = time.Second // for UDP and SCTP
)

// beginTracking starts those periods, unless the table has tracked connections before.
func (p *program) beginTracking(seen nft.Contents) {
	for _, f := range families {
		if !slices.Contains(seen.Sets, f.set("midway")) {
			p.AddElements(f.set("midway"), nft.Element{Key: []byte{unix.IPPROTO_TCP}})
			p.AddElements(f.set("inflight"), nft.Element{Key: []byte{unix.IPPROTO_UDP}}, nft.Element{Key: []byte{unix.IPPROTO_SCTP}})
		}
	}
}

// mayAnswer matches a packet from a low to an ephemeral port, while the set contains its protocol.
func (f *family) mayAnswer(set string) nft.Expr {
	return nft.Seq(nft.L4Proto(f.spare()), nft.InSet(f.set(set), f.spare()), f.ephemeral(true))
}

// midway judges a segment of an unknown TCP connection as a reply if connection tracking or the ports suggest so. It records the connection
// even if that is denied, so that retransmissions are still denied after the period.
func (p *program) midway(f *family, c string) {
	flows := f.set("flows")
	unknown := nft.Seq(f.tcpFlags(tcpACK, true), f.key(false), nft.NotInSet(flows, nft.R0))
	if p.routed { // the family bridge has no connection tracking in many kernels
		p.rule(c, unknown, isReply(f.spare()), nft.Goto(f.set("redo")))
	}
	guess := f.set("midway") // a chain of its own: nft reads no field of TCP after a lookup of the protocol
	p.rule(c, nft.L4Proto(f.spare()), nft.InSet(f.set("midway"), f.spare()), nft.Jump(guess))
	p.rule(guess, unknown, f.ephemeral(true), f.key(true), nft.Change(nft.SetAdd, flows, flowTCP), nft.Goto(f.set("redo")))
}

// isReply matches a packet that connection tracking sees in the reply direction.
func isReply(register uint32) nft.Expr {
	const reply = 1 // IP_CT_DIR_REPLY
	return nft.Seq(nft.Expr{&expr.Ct{Key: expr.CtKeyDIRECTION, Register: register}}, nft.Is(register, reply))
}
