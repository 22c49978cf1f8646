package datapath

import (
	"math/rand/v2"
	"net/netip"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/peer/link"
	"weave.example/weave/peer/wire"
	"weave.example/weave/stack"
)

const (
	// calmAfter is how long the queue must stay empty before packets go straight to the kernel again.
	calmAfter = time.Second
	// A holdback is abandoned if the kernel has no room for stuckAfter, or if packets leave by several links. No new one starts for
	// holdAgain.
	stuckAfter = 200 * time.Millisecond
	holdAgain  = 10 * time.Second
)

// holdback queues packets fairly in user space while the host's own link is the bottleneck. The kernel sees all tunnel datagrams as one
// flow, so one container's DNS query would wait behind another's upload.
//
// It works only while all datagrams leave by one link, because the kernel reports the queue length per socket and not per link.
type holdback struct {
	queue  fairQueue
	budget budget
	room   int           // bytes that may be sent before the kernel's queue is sampled again
	cutter *wire.Cutter  // holds the unsent rest of cut
	cut    *queued       // a partly sent super-frame, or nil
	waited time.Duration // when the queue was last not empty
	moved  time.Duration // when the kernel last had room

	link  int                // the interface that all datagrams leave by
	links map[netip.Addr]int // caches the outgoing interface by destination
}

// now returns the holdback's clock.
func (dp *Dataplane) now() time.Duration { return time.Since(dp.Started) }

// watchLink records sent bytes, and starts a holdback if the kernel has a standing queue.
func (u *Transmitter) watchLink(sent int) {
	if !u.uplink.due(sent) {
		return
	}
	now := u.dp.now()
	if now-u.uplink.looked < lookEvery || now < u.holdNext {
		return
	}
	if rate := u.uplink.look(now, u.Out.unsent()); rate > 0 {
		u.held = &holdback{waited: now, moved: now, links: make(map[netip.Addr]int), cutter: wire.NewCutter(u.number+numberHeld, rand.Uint32())}
		u.held.budget.bytes = max(int(2*rate*paceEvery.Seconds()), leastBudget)
	}
}

// hold queues a packet for a peer that is reached over UDP, and reports whether it did.
func (u *Transmitter) hold(to *Remote, buf []byte) bool {
	p := to.Path.Load()
	if p != nil && p.Via != nil {
		p = p.Via.Link.Load()
	}
	if p == nil || p.Candidate.Kind != peer.CandidateDirect {
		return false
	}
	if !u.held.leaves(p.Candidate.Addr.Addr()) {
		u.release(holdAgain)
		return false
	}
	u.held.queue.add(u.dp.now(), stack.FlowHash(u.dp.flows, buf[wire.Headroom+wire.VnetLen:]), to, u.from.Segment, buf)
	return true
}

// leaves reports whether to is reached by the same link as all earlier destinations.
func (h *holdback) leaves(to netip.Addr) bool {
	by, known := h.links[to]
	if !known {
		by = link.Interface(to)
		h.links[to] = by
	}
	if h.link == 0 {
		h.link = by
	}
	return by == h.link && by != 0
}

// pace sends queued packets as far as the budget allows, and returns the number of bytes.
func (u *Transmitter) pace() (sent int) {
	h, now := u.held, u.dp.now()
	u.Out.Bulk = true // the fair queue has already favoured light flows
	for {
		if h.room <= 0 {
			u.Out.Flush()
			if h.room = h.budget.room(now, u.Out.unsent()); h.room <= 0 {
				break
			}
			h.moved = now
		}
		n := u.sendNext(now)
		if n == 0 {
			break
		}
		h.room -= n
		sent += n
	}
	u.Out.Flush()
	u.dp.Counters.Add(dropQueue, h.queue.dropped)
	h.queue.dropped = 0
	switch {
	case h.waits():
		h.waited, h.budget.waited = now, true
		if now-h.moved > stuckAfter {
			u.release(holdAgain)
		}
	case now-h.waited > calmAfter:
		u.release(0)
	}
	return sent
}

// sendNext sends the next packet, or as much of a super-frame as the budget allows. It returns the number of bytes.
func (u *Transmitter) sendNext(now time.Duration) int {
	h := u.held
	p := h.queue.urgent()
	if p == nil && h.cut != nil {
		return u.sendRest(h.room)
	}
	if p == nil {
		p = h.queue.next(now)
	}
	if p == nil {
		return 0
	}
	if p.long() {
		if _, ok := u.Out.cut(h.cutter, p.to, p.segment, p.buf); ok {
			h.cut = p
			return u.sendRest(h.room)
		}
	} else {
		u.seal(p.to, p.segment, p.buf)
	}
	h.queue.free(p)
	return len(p.buf)
}

// sendRest sends about the given number of bytes of the partly sent super-frame.
func (u *Transmitter) sendRest(bytes int) (sent int) {
	h := u.held
	c, ok := u.Out.route(h.cut.to)
	if ok {
		n := min(1+bytes/c.path.Limit, h.cutter.Left())
		ok = u.Out.pieces(&c, h.cutter, h.cut.to, n)
		sent = n * c.path.Limit
	}
	if !ok || h.cutter.Left() == 0 {
		h.queue.free(h.cut)
		h.cut = nil
	}
	return max(sent, 1)
}

// waits reports whether packets are held back or have been read ahead.
func (u *Transmitter) waits() bool { return u.held != nil && u.held.waits() || u.spares.lent() }

func (h *holdback) waits() bool { return h.cut != nil || !h.queue.empty() }

// release sends all queued packets and ends the holdback. No new one starts for the duration of pause.
func (u *Transmitter) release(pause time.Duration) {
	h, now := u.held, u.dp.now()
	u.Out.Bulk = true
	for h.room = mostBudget; h.waits(); {
		u.sendNext(now)
	}
	u.held, u.holdNext, u.uplink = nil, now+pause, uplink{looked: now}
	u.Out.Flush()
	u.dp.Counters.Add(dropQueue, h.queue.dropped)
}
