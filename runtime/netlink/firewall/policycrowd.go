package firewall

import (
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/nft"
	"weave.example/weave/stack/tally"
)

// A flood can fill the flow sets. The set crowd4-N then records further flows with only a part of the client's port, so that a flood of
// one service needs few elements. No reply can open a TCP connection, so TCP's keys keep nothing of the port. A datagram can reach any open
// port, so its key keeps the whole port unless that is ephemeral. A server thus never reaches a service at a lower port of its client.
const (
	noBits       = 0
	ephemeralBit = tally.FirstEphemeral // all such ports have it
)

// crowd records a flow that the flow sets have no space for.
func (p *program) crowd(f *family, c string) {
	record := nft.Seq(nft.Change(nft.SetUpdate, p.current(f, "crowd"), flowCrowd), nft.CountIn(countUntracked), nft.Accept())
	p.rule(c, f.tcpFlags(tcpFIN|tcpRST, false), f.crowdKey(false, noBits), record)
	for _, key := range f.datagramKeys(false) {
		p.rule(c, key, record)
	}
}

// uncrowd accepts replies to those flows.
func (p *program) uncrowd(f *family) {
	c := f.set("uncrowd")
	accept := nft.Seq(nft.InSet(p.current(f, "crowd"), nft.R0), nft.Accept())
	p.rule(c, f.tcpFlags(tcpACK|tcpRST, true), f.crowdKey(true, noBits), accept)
	for _, key := range f.datagramKeys(true) {
		p.rule(c, key, accept)
	}
}

// datagramKeys returns the alternative matches for UDP and SCTP, each with its key.
func (f *family) datagramKeys(back bool) (list []nft.Expr) {
	client := uint32(0)
	if back {
		client = 2
	}
	for _, proto := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_SCTP} {
		ephemeral := nft.Seq(nft.Transport(client, 2, f.spare()), nft.Compare(unix.NFT_CMP_GTE, f.spare(), nft.U16(tally.FirstEphemeral)...))
		list = append(list, nft.Seq(f.protoIs(proto), ephemeral, f.crowdKey(back, ephemeralBit)), nft.Seq(f.protoIs(proto), f.key(back)))
	}
	return list
}

// crowdKey is like key, but keeps only some bits of the client's port.
func (f *family) crowdKey(back bool, bits uint16) nft.Expr {
	return nft.Seq(f.key(back), nft.Mask(f.keySport(), nft.U16(bits)...))
}
