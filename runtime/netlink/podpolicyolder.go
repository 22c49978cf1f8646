package netlink

import (
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// A table of pods' policies is made when the first policy comes, so it has not seen older connections begin. If it took an answer for the
// beginning of one, it would judge the connection the wrong way round. For a short time it therefore suspects an answer in an unknown packet
// to an ephemeral port from a lower one. The guess never lets a new connection or a datagram pass that the rules deny.
//
// The sets midway4 and inflight4 have the protocols of which this holds. Their elements expire in the kernel, also without a daemon.
const (
	midwayTime   = time.Minute // of TCP, whose connections may be idle
	inFlightTime = time.Second // of UDP and SCTP

	firstEphemeral = 1 << 15 // on Linux
)

// beginTracking starts those times, unless the table has been tracking connections before.
func (p *program) beginTracking(seen tableSeen) {
	for i := range families {
		if f := &families[i]; !slices.Contains(seen.sets, f.set("midway")) {
			p.elements(unix.NFT_MSG_NEWSETELEM, f.set("midway"), []element{{key: []byte{unix.IPPROTO_TCP}}})
			p.elements(unix.NFT_MSG_NEWSETELEM, f.set("inflight"), []element{{key: []byte{unix.IPPROTO_UDP}}, {key: []byte{unix.IPPROTO_SCTP}}})
		}
	}
}

// mayAnswer matches a packet to an ephemeral port from a lower one, while the set has its protocol.
func (f *family) mayAnswer(set string) []expression {
	return []expression{
		meta(unix.NFT_META_L4PROTO, f.spare()), inSet(f.set(set), f.spare()),
		transport(0, 2, f.spare()), compare(unix.NFT_CMP_LT, f.spare(), u16(firstEphemeral)...),
		transport(2, 2, f.spare()), compare(unix.NFT_CMP_GTE, f.spare(), u16(firstEphemeral)...),
	}
}

// midway judges a segment of an unknown TCP connection as an answer, if the host's connection tracking or the ports say so. It notes the
// connection even if that is denied, so that retransmissions are still denied when the time is over.
func (p *program) midway(f *family, c string) {
	const ack = 0x10
	flows := f.set("flows")
	unknown := then(f.tcpFlags(ack, true), f.key(false), notInSet(flows, reg(0)))
	if p.routed { // the family bridge has no connection tracking in many kernels
		p.rule(c, then(unknown, isReply(f.spare()), goTo(f.set("redo")))...)
	}
	p.rule(c, then(unknown, f.mayAnswer("midway"), f.key(true), change(dynAdd, flows, reg(0), flowTCP), goTo(f.set("redo")))...)
}

// inFlight passes an allowed datagram that may be an answer, and begins no flow with it: its client would pass as the one who answers.
func (p *program) inFlight(f *family, c string) {
	p.rule(c, then(f.mayAnswer("inflight"), pass())...)
}

// isReply matches a packet that the kernel's connection tracking knows as an answer.
func isReply(register uint32) []expression {
	const reply = 1 // IP_CT_DIR_REPLY
	return []expression{{name: "ct", write: func(a *attrs) {
		a.u32(unix.NFTA_CT_DREG, register)
		a.u32(unix.NFTA_CT_KEY, unix.NFT_CT_DIRECTION)
	}}, is(register, reply)}
}
