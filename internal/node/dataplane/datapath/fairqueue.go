package datapath

import (
	"math/bits"
	"time"

	"weave.example/weave/peer/wire"
	"weave.example/weave/stack"
)

const (
	// fairFlows is the number of flow queues. Flows whose hashes collide share one.
	fairFlows = 256
	// fairQuantum is the number of bytes that a flow may send per round.
	fairQuantum = 1514
	// fairLimit limits the memory of queued packets.
	fairLimit = 4 << 20

	minBufferBits = 8 // log2 of the smallest buffer size
)

// queued is a queued packet.
type queued struct {
	next    *queued
	to      *Remote
	segment stack.SegmentID
	since   time.Duration
	buf     []byte // wire.Headroom bytes, then the packet
}

// long reports whether the packet is a super-frame, which may be sent in several steps.
func (p *queued) long() bool { return wire.IsSuper(p.buf[wire.Headroom:]) }

// fairQueue implements FQ-CoDel (RFC 8290). Sparse flows go first, and a flow that keeps the link busy loses occasional packets. It belongs
// to one goroutine.
type fairQueue struct {
	flows   [fairFlows]flow
	fresh   flowList // flows that just became active
	old     flowList
	memory  int // bytes
	dropped uint64
	spare   [bits.UintSize]*queued // free lists, by log2 of the buffer size
}

// flow is the queue of one flow.
type flow struct {
	codel
	next        *flow
	listed      bool
	credit      int // bytes left in this round
	memory      int
	first, last *queued
}

type flowList struct{ first, last *flow }

func (l *flowList) add(f *flow) {
	f.next = nil
	if l.first == nil {
		l.first = f
	} else {
		l.last.next = f
	}
	l.last = f
}

func (l *flowList) take() *flow {
	f := l.first
	l.first = f.next
	return f
}

func (q *fairQueue) empty() bool { return q.memory == 0 }

// add queues a copy of the packet that follows wire.Headroom bytes in buf. hash identifies its flow.
func (q *fairQueue) add(now time.Duration, hash uint32, to *Remote, segment stack.SegmentID, buf []byte) {
	p := q.alloc(len(buf))
	p.to, p.segment, p.since, p.next = to, segment, now, nil
	copy(p.buf[wire.Headroom:], buf[wire.Headroom:])
	f := &q.flows[hash%fairFlows]
	if f.first == nil {
		f.first = p
	} else {
		f.last.next = p
	}
	f.last = p
	f.memory += cap(p.buf)
	q.memory += cap(p.buf)
	if !f.listed {
		f.listed, f.credit = true, fairQuantum
		q.fresh.add(f)
	}
	if q.memory > fairLimit {
		q.shed()
	}
}

// shed drops half of the largest flow's backlog. It drops from the head, so that the sender notices sooner.
func (q *fairQueue) shed() {
	most := &q.flows[0]
	for i := range q.flows {
		if q.flows[i].memory > most.memory {
			most = &q.flows[i]
		}
	}
	for enough := most.memory / 2; most.memory > enough; {
		q.drop(most)
	}
}

func (q *fairQueue) drop(f *flow) {
	q.dropped++
	q.free(q.shift(f))
}

// shift removes and returns a flow's first packet.
func (q *fairQueue) shift(f *flow) *queued {
	p := f.first
	f.first = p.next
	f.memory -= cap(p.buf)
	q.memory -= cap(p.buf)
	return p
}

// next removes and returns the next packet to send, or nil if the queue is empty. The caller must free it.
func (q *fairQueue) next(now time.Duration) *queued {
	for {
		list := &q.fresh
		if list.first == nil {
			list = &q.old
		}
		if list.first == nil {
			return nil
		}
		f := list.first
		if f.credit <= 0 {
			f.credit += fairQuantum
			q.old.add(list.take())
			continue
		}
		for f.first != nil && f.drops(now, now-f.first.since, f.first.next == nil) {
			q.drop(f)
		}
		if f.first != nil {
			p := q.shift(f)
			f.credit -= len(p.buf)
			if p.long() {
				f.credit = min(f.credit, 0)
			}
			return p
		}
		list.take()
		if list == &q.fresh && q.old.first != nil { // or a flow could stay fresh by sending one packet at a time
			q.old.add(f)
		} else {
			f.listed = false
		}
	}
}

// urgent removes and returns a short packet of a fresh flow, or nil. Such a packet may overtake the rest of a super-frame.
func (q *fairQueue) urgent() *queued {
	for f := q.fresh.first; f != nil; f = q.fresh.first {
		if f.credit > 0 && f.first != nil {
			if f.first.long() {
				return nil
			}
			p := q.shift(f)
			f.credit -= len(p.buf)
			return p
		}
		f.credit += fairQuantum
		q.old.add(q.fresh.take())
	}
	return nil
}

// alloc returns a queued with a buffer of n bytes, from the free list if possible.
func (q *fairQueue) alloc(n int) *queued {
	class := max(bits.Len(uint(n-1)), minBufferBits)
	p := q.spare[class]
	if p == nil {
		p = &queued{buf: make([]byte, 1<<class)}
	} else {
		q.spare[class] = p.next
	}
	p.buf = p.buf[:n]
	return p
}

// free puts a packet on the free list.
func (q *fairQueue) free(p *queued) {
	class := bits.Len(uint(cap(p.buf) - 1))
	p.to, p.next = nil, q.spare[class]
	q.spare[class] = p
}

// trim releases the free lists.
func (q *fairQueue) trim() { clear(q.spare[:]) }
