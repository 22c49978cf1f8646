package queries

import (
	"net/netip"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// A namespace's firewall expects answers as replies from the server, and connections that go there. weave's packets are neither. An accept
// in one table does not undo a drop in another, but a queue's verdict can skip the rest of a hook. So these packets are queued too, and Read
// delivers them. They never leave the namespace.

// markRefused is on an answer that the firewall has refused to send. Other answers are not queued on their way out, where a burst would
// fill their socket's buffer.
const markRefused = 0x77650037

// isOwn reports whether a queued packet is weave's, rather than a query.
func isOwn(mark uint32) bool { return mark == markOwn || mark == markRefused || mark == markDiverted }

// onLoopback matches the packets of lo, where key is the meta key of the incoming or the outgoing interface.
func onLoopback(key uint32) nft.Expr { return nft.MetaIs(key, nft.Native32(1)...) }

// deliverAnswers adds the rules for answers to a table with the chain output.
func deliverAnswers(b *nft.Batch, queue nft.Expr) {
	answer := nft.Seq(nft.Proto(unix.IPPROTO_UDP), nft.Transport(0, 2, nft.R0), nft.Is(nft.R0, nft.U16(port)...))
	b.Rule("output", marked(markRefused), onLoopback(unix.NFT_META_OIF), answer, nft.NoTrack(), queue)
	b.Rule("output", marked(markRefused), nft.Accept()) // or a query with this mark would skip the firewall
	b.AddBaseChain("input", nft.Hook{Num: nft.Input, Priority: nft.PriorityRaw})
	for _, mark := range []uint32{markOwn, markRefused} {
		b.Rule("input", marked(mark), onLoopback(unix.NFT_META_IIF), answer, queue)
	}
}

// deliverChain is the chain of streamTable that queues a packet.
const deliverChain = "deliver"

// deliverStreams adds the rules for the first packet of a diverted connection. On its way out only root's is queued: Dial has shown that the
// firewall lets root reach the server, but it may keep other users away.
func deliverStreams(b *nft.Batch, listeners []netip.AddrPort) {
	queue := nft.Goto(deliverChain)
	b.AddBaseChain("translated", nft.Hook{Num: nft.Output, Priority: nft.PriorityDNAT + 1})
	b.AddBaseChain("input", nft.Hook{Num: nft.Input, Priority: nft.PriorityRaw})
	for _, at := range listeners {
		to := nft.Seq(nft.IPOf(at.Addr()).Match(), nft.To(netns.Single(at.Addr())), nft.Proto(unix.IPPROTO_TCP), nft.DestPort(at.Port()))
		b.Rule("translated", marked(markDiverted), to, nft.MetaIs(unix.NFT_META_SKUID, nft.Native32(0)...), queue)
		b.Rule("input", marked(markDiverted), to, queue)
	}
}
