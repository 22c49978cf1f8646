package firewall

import (
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/nft"
)

// A flood can fill the flow sets. Two further sets then let replies to new flows pass:
//
//   - spill4-N holds UDP and SCTP. A datagram can reach any open port, so the key is whole, and the element expires soon.
//   - crowd4-N holds the other flows, without the client's port or the echo's identifier. A flood of one service thus needs one element.
//     The server gains nothing by that, because no reply can open a TCP connection.
//
// A client's rate of writes limits it to a part of each set, so its flood costs only its own replies. A busy flow is written once in a
// period, when renewed4-N lacks it, and its element lasts for two.

// An overflow is one of those sets.
type overflow struct {
	kind   string
	period time.Duration // for which a reply passes at least
}

var (
	crowdSet = overflow{"crowd", time.Minute}
	spillSet = overflow{"spill", 3 * time.Second}
)

// overflowShares is the number of flooding clients that an overflow set has room for.
const overflowShares = 4

// rate returns a client's writes per second to a set of a size. Its burst is that of one more second.
func (o overflow) rate(size uint32) uint32 {
	seconds := uint32((2*o.period+nft.SweepInterval)/time.Second) + 1
	return max(size/overflowShares/seconds, 1)
}

// An overflowKind is a kind of flow, as it appears in one direction.
type overflowKind struct {
	set        overflow
	match, key nft.Expr
}

// overflowKinds returns the kinds of first packets, or with back of replies.
func (f *family) overflowKinds(back bool) []overflowKind {
	segment := f.tcpFlags(tcpFIN|tcpRST, false)
	echo := f.echo
	if back {
		segment = f.tcpFlags(tcpACK|tcpRST, true)
		echo = f.echoReply
	}
	return []overflowKind{
		{crowdSet, segment, nft.Seq(f.key(back), nft.Mask(f.keySport(), 0, 0))},
		{crowdSet, f.icmpIs(echo), f.bareKey(back)},
		{crowdSet, f.bare(), f.bareKey(back)},
		{spillSet, f.protoIs(unix.IPPROTO_UDP), f.key(back)},
		{spillSet, f.protoIs(unix.IPPROTO_SCTP), f.key(back)},
	}
}

// crowd records and counts a flow that the flow sets have no space for.
func (p *program) crowd(f *family, c string) {
	renewed := p.current(f, "renewed")
	for _, k := range f.overflowKinds(false) {
		var within nft.Expr
		if !p.unrecorded { // otherwise the kernel cannot limit rates
			rate := k.set.rate(p.fw.flowLimit)
			within = nft.WithinLimitBy(f.set(k.set.kind+"rate"), uint64(rate), rate)
		}
		write := nft.Change(nft.SetUpdate, p.current(f, k.set.kind), 2*k.set.period)
		p.rule(c, k.match, k.key, nft.NotInSet(renewed, nft.R0), within, write, nft.Change(nft.SetAdd, renewed, k.set.period))
		p.rule(c, k.match, nft.CountIn(countUntracked), nft.Accept())
	}
}

// uncrowd accepts replies to those flows.
func (p *program) uncrowd(f *family) {
	for _, k := range f.overflowKinds(true) {
		p.rule(f.set("uncrowd"), k.match, k.key, nft.InSet(p.current(f, k.set.kind), nft.R0), nft.Goto(f.set("needed")))
	}
}
