package queries

import (
	"bytes"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/nft"
)

const (
	// patience is how long a query may stay unread before later ones pass the queue. It is shorter than the first retry of common resolvers.
	patience = 2 * time.Second
	// signDelay is how long after a Read the kernel learns of it. One packet then stands for many queries.
	signDelay = 250 * time.Millisecond
	// passTime ends the passing even without a sign, in case one was lost.
	passTime = 5 * time.Minute
)

const watchChain, watchSet = "watch", "unread"

// The keys of watchSet.
const waiting, recent = 1, 2

func key(k uint32) nft.Expr { return nft.Mark(nft.R0, k) }

// asksFor matches the UDP queries for a name in lower case, in whichever case they spell it.
func asksFor(name string) nft.Expr {
	const registerSize = 16
	var wire []byte
	for label := range strings.SplitSeq(name+".", ".") {
		wire = append(wire, byte(len(label)))
		wire = append(wire, label...)
	}
	match := nft.Proto(unix.IPPROTO_UDP)
	offset := uint32(8 + 12) // behind the headers of UDP and DNS
	for part := range slices.Chunk(wire, registerSize) {
		mask := bytes.Repeat([]byte{0xff}, len(part))
		for i, c := range part {
			if 'a' <= c && c <= 'z' { // no length of a label is that large
				mask[i] &^= 'a' - 'A'
				part[i] &= mask[i]
			}
		}
		match = nft.Seq(match, nft.Transport(offset, uint32(len(part)), nft.R0), nft.Mask(nft.R0, mask...), nft.Is(nft.R0, part...))
		offset += registerSize
	}
	return match
}

// watchRules returns the content of watchChain. Queries for the pinned names never pass.
func watchRules(pinned ...string) *nft.Batch {
	b := table.Batch()
	b.FlushChain(watchChain)
	b.FlushSet(watchSet)
	b.Rule(watchChain, marked(markOwn), nft.Proto(unix.IPPROTO_UDP), nft.Transport(0, 2, nft.R0), nft.Is(nft.R0, 0, 0), nft.Goto("read"))
	b.Rule(watchChain, marked(markOwn), nft.Return())
	b.Rule(watchChain, marked(markDiverted), nft.Return())
	for _, name := range pinned {
		b.Rule(watchChain, asksFor(name), nft.Return())
	}
	for _, query := range matchQueries() {
		b.Rule(watchChain, query, key(waiting), nft.InSet(watchSet, nft.R0), key(recent), nft.NotInSet(watchSet, nft.R0), nft.Accept())
		b.Rule(watchChain, query, key(waiting), nft.NotInSet(watchSet, nft.R0),
			key(recent), nft.Change(nft.SetUpdate, watchSet, patience), key(waiting), nft.Change(nft.SetAdd, watchSet, 0))
	}
	return b
}

// Watch makes the kernel let queries pass while this process is stalled, as they do without a reader. It needs Linux 5.4, and must be called
// before Read.
func (q *Queue) Watch() error {
	b := table.Batch()
	b.AddNewChain(watchChain)
	b.AddSet(nft.Set{Name: watchSet, KeyType: nft.TypeMark, KeyLen: 4, Flags: unix.NFT_SET_TIMEOUT | unix.NFT_SET_EVAL, Timeout: passTime})
	b.AddChain("read")
	b.Rule("read", key(waiting), nft.Change(nft.SetDelete, watchSet, 0))
	b.Rule("read", nft.Drop())
	b.InsertRule("output", 0, "", nft.DestPort(port), nft.Jump(watchChain))
	b.Append(watchRules())
	err := nft.CommitAs(q.owner, b)
	if errors.Is(err, unix.EEXIST) { // an earlier reader has watched
		err = nft.CommitAs(q.owner, watchRules())
	}
	q.watched = err == nil
	return err
}

// Rewatch is like Watch, but is faster if an earlier reader has watched the files. It then avoids a failed transaction, after which the
// kernel waits some 10 ms.
func (q *Queue) Rewatch() error {
	if nft.CommitAs(q.owner, watchRules()) != nil {
		return q.Watch()
	}
	q.watched = true
	return nil
}

// Resume is like Watch for files whose earlier reader has watched them with the same rules. It needs no transaction.
func (q *Queue) Resume() {
	q.watched = true
	q.sign() // that reader may have ended between a Read and its sign
}

// Pin replaces the names whose queries wait for a stalled reader instead of passing. It does nothing unless the queue is watched.
func (q *Queue) Pin(names []string) error {
	if !q.watched {
		return nil
	}
	return nft.CommitAs(q.owner, watchRules(names...))
}

// sign tells the kernel soon that the queue is being read.
func (q *Queue) sign() {
	if !q.watched || q.signing.Swap(true) {
		return
	}
	time.AfterFunc(signDelay, func() {
		q.signing.Store(false)
		lo := netip.AddrFrom4([4]byte{127, 0, 0, 1})
		from := netip.AddrPortFrom(lo, 0)
		_ = control(q.answers[0], func(fd int) error { // fails, because the rule drops the packet
			return unix.Sendto(fd, datagram(from, netip.AddrPortFrom(lo, port), nil), 0, sockaddr(from, 0))
		})
	})
}
