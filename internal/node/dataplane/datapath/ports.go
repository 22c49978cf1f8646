package datapath

import (
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/util/queue"
	"weave.example/weave/stack"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/gateway"
)

// Port numbers of the switch, local ports first. A host with a bridge has one local port per segment: the TAP, with all containers behind
// it.
const (
	TapPort         stack.Port = 1
	LastLocalPort   stack.Port = 1024
	FirstRemotePort            = LastLocalPort + 1
)

// ContainerLimits applies to a port that belongs to a single container. The limits suffice for a container with a bridge inside. A hundred
// containers at the limits still leave the workers time for the others.
var ContainerLimits = stack.PortLimits{MACs: 512, Broadcasts: 2000, Multicasts: 10000}

// LocalPort is a switch port on this host: the bridge's TAP, a container's TAP, or the host's own stack. Only Guard may change.
type LocalPort struct {
	Port    stack.Port
	Segment stack.SegmentID              // 0 is the default network
	Queues  []TapQueue                   // a single queue, or one bulk queue per worker followed by as many light ones; see loads
	Tunnel  tunnel                       // the segment's kernel path; nil if it has none, and in segment 0
	Vital   bool                         // a failure of this port stops the worker
	Guard   atomic.Pointer[filter.Guard] // checks source addresses; nil allows any
	Gateway gateway.Link                 // if set, its frames are for clients, and it is no port of the switch

	// ReadAhead is for a single queue that bulk and light flows share. The worker then keeps it short, so that light packets can overtake.
	ReadAhead bool

	sw      *stack.Switch // the segment's; set by AddLocal
	backlog backlog
	forgery forgery
}

// localPorts holds the local ports by number, with nil for unused numbers. It is immutable.
type localPorts []*LocalPort

func (l localPorts) Of(p stack.Port) *LocalPort {
	if int(p) < len(l) {
		return l[p]
	}
	return nil
}

// in is like Of, but returns nil unless the port is in segment. The number may have been reused since the switch returned it.
func (l localPorts) in(segment stack.SegmentID, p stack.Port) *LocalPort {
	if to := l.Of(p); to != nil && to.Segment == segment && to.Gateway == 0 {
		return to
	}
	return nil
}

// AddLocal makes a port known to the switch and to the workers.
func (dp *Dataplane) AddLocal(p *LocalPort) {
	switch {
	case p.Gateway != 0:
	case p.Segment != 0:
		p.sw = dp.Segments.AddLocal(p.Segment, p.Port)
	default:
		p.sw = dp.Switch
		dp.Switch.AddPort(p.Port, stack.Local)
	}
	dp.setLocal(p.Port, p) // last: a worker reads waiting frames at once, and the switch drops those of an unknown port
}

// AddNext gives p the first free number and calls AddLocal. It reports false if all numbers are in use.
func (dp *Dataplane) AddNext(p *LocalPort) bool {
	dp.numbering.Lock()
	defer dp.numbering.Unlock()
	all := dp.Locals.Load()
	for p.Port = TapPort; p.Port <= LastLocalPort; p.Port++ {
		if all.Of(p.Port) == nil {
			dp.AddLocal(p)
			return true
		}
	}
	return false
}

// Learn tells the switch of a port that has been added which MAC is behind it.
func (dp *Dataplane) Learn(p *LocalPort, mac stack.MAC) { p.sw.Learn(dp.Stamp(), mac, p.Port) }

// RemoveLocal removes a port. Workers may use its queues until the caller closes them.
func (dp *Dataplane) RemoveLocal(p stack.Port) {
	if had := dp.Locals.Load().Of(p); had != nil && had.Segment != 0 {
		dp.Segments.RemoveLocal(had.Segment, p)
	} else {
		dp.Switch.RemovePort(p)
	}
	dp.setLocal(p, nil)
}

func (dp *Dataplane) setLocal(at stack.Port, p *LocalPort) {
	dp.localsMu.Lock()
	defer dp.localsMu.Unlock()
	next := slices.Clone(*dp.Locals.Load())
	for int(at) >= len(next) {
		next = append(next, nil)
	}
	next[at] = p
	dp.Locals.Store(&next)
	for _, w := range dp.waiters {
		w.wake()
	}
}

// addWaiter registers w to be woken whenever a port is added or removed.
func (dp *Dataplane) addWaiter(w *waiter) {
	dp.localsMu.Lock()
	defer dp.localsMu.Unlock()
	dp.waiters = append(dp.waiters, w)
}

// Drain waits until the frames queued at the local ports have been forwarded, but at most 20 ms.
func (dp *Dataplane) Drain() {
	const timeout, pause = 20 * time.Millisecond, 50 * time.Microsecond
	dp.localsMu.Lock()
	waiters := slices.Clone(dp.waiters)
	dp.localsMu.Unlock()
	end := time.Now().Add(timeout)
	for _, w := range waiters {
		// Wait for two turns: the current one may have read the ports before this call.
		for target := w.Emptied.Load() + 2; w.Emptied.Load() < target && time.Now().Before(end); time.Sleep(pause) {
			w.wake()
		}
	}
}

// write writes a packet of size bytes to a local port. frame holds its headers, which parts begin with.
//
// The kernel queues a flow's replies where the flow was written (tun_flow_update, drivers/net/tun.c). So the choice of
// queue spreads both directions over the workers, and keeps light flows out of the bulk queues.
func (dp *Dataplane) write(to *LocalPort, frame []byte, size int, parts [][]byte) {
	bulk, i := dp.classify(frame, size), 0
	if workers := len(to.Queues) / 2; workers > 0 {
		if workers > 1 {
			i = int(stack.FlowHash(dp.flows, frame) % uint32(workers))
		}
		if !bulk {
			i += workers
		}
	}
	if to.Queues[i].WriteV(parts) != nil {
		dp.Counters.Add(dropTap, 1)
	}
}

// question is an ARP request or neighbour solicitation.
type question struct {
	Target netip.Addr
	By     stack.MAC
}

// reportQuestion reports a local container's request for a service address.
func (dp *Dataplane) reportQuestion(frame []byte) {
	if target, by, ok := stack.Frame(frame).ARPRequest(); ok {
		queue.Offer(dp.Questions, question{target, by})
	}
}
