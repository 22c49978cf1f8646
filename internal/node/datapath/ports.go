package datapath

import (
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/node/queue"
	"weave.example/weave/stack"
	"weave.example/weave/stack/filter"
)

// Numbers of the switch's ports: those on this host come first. Where there is a
// bridge, it is the only one, with all its containers behind the TAP.
const (
	TapPort         stack.Port = 1
	LastLocalPort   stack.Port = 1024
	FirstRemotePort            = LastLocalPort + 1
)

// ContainerLimits are those of a port that is one container's: more than one that
// has a bridge of its own within needs, and little enough that a hundred that
// ask for it leave the workers and the other containers alive.
var ContainerLimits = stack.PortLimits{MACs: 512, Broadcasts: 2000, Multicasts: 10000}

// LocalPort is a port of the switch on this host: the bridge's TAP, a
// container's, or the host's own stack. It is immutable but for its guard.
type LocalPort struct {
	Port    stack.Port
	Segment stack.SegmentID              // that it is in; 0 is the common Ethernet
	Queues  []TapQueue                   // one, or for each worker one for bulk flows, and then as many for light ones; see loads
	Tunnel  tunnel                       // the segment's kernel path; nil: it has none, or is the common Ethernet
	Vital   bool                         // without it the data plane is of no use
	Guard   atomic.Pointer[filter.Guard] // nil: frames from it may call themselves anything

	sw *stack.Switch // the segment's; set by AddLocal
}

// localPorts is all of them, by number; nil where there is none. It is immutable;
// a change makes a new one.
type localPorts []*LocalPort

func (l localPorts) Of(p stack.Port) *LocalPort {
	if int(p) < len(l) {
		return l[p]
	}
	return nil
}

// in is Of for a port that a segment's switch named. Its number may be another port's by now, in another segment.
func (l localPorts) in(segment stack.SegmentID, p stack.Port) *LocalPort {
	if to := l.Of(p); to != nil && to.Segment == segment {
		return to
	}
	return nil
}

// AddLocal makes a port known to the switch and to the workers.
func (dp *Dataplane) AddLocal(p *LocalPort) {
	if p.Segment != 0 {
		p.sw = dp.Segments.AddLocal(p.Segment, p.Port)
	} else {
		p.sw = dp.Switch
		dp.Switch.AddPort(p.Port, stack.Local)
	}
	dp.setLocal(p.Port, p) // last: a worker reads waiting frames at once, and the switch drops those of an unknown port
}

// AddNext is AddLocal for a port that has no number yet; false: all are in use.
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

// RemoveLocal is the opposite. Workers may still be using the queues: closing them
// makes them stop.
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

// attend wakes a worker whenever ports are added or removed.
func (dp *Dataplane) attend(w *waiter) {
	dp.localsMu.Lock()
	defer dp.localsMu.Unlock()
	dp.waiters = append(dp.waiters, w)
}

// Drain waits until what local ports have now is forwarded, as it mostly is at once. A worker that gets no peace is not
// waited for long.
func (dp *Dataplane) Drain() {
	const patience, pause = 20 * time.Millisecond, 50 * time.Microsecond
	dp.localsMu.Lock()
	waiters := slices.Clone(dp.waiters)
	dp.localsMu.Unlock()
	end := time.Now().Add(patience)
	for _, w := range waiters {
		// The turn that is under way may have looked before now.
		for target := w.Emptied.Load() + 2; w.Emptied.Load() < target && time.Now().Before(end); time.Sleep(pause) {
			w.wake()
		}
	}
}

// write hands a packet to a port on this host. Which of its queues a flow enters
// by matters unless there is Steering: the kernel reads answers of the flow from the same queue
// (tun_flow_update, drivers/net/tun.c), so this spreads both directions over the
// workers, and keeps what light flows say out of the queues of bulk ones.
// frame is what parts begin with, and size that of all of it.
func (dp *Dataplane) write(to *LocalPort, frame []byte, size int, parts [][]byte) {
	bulk, i := dp.weigh(frame, size), 0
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

// question is a station's search for an address.
type question struct {
	Target netip.Addr
	By     stack.MAC
}

// heedQuestion notes which service address a container on this host looks for.
func (dp *Dataplane) heedQuestion(frame []byte) {
	if target, by, ok := stack.Frame(frame).Asked(); ok {
		queue.Offer(dp.Questions, question{target, by})
	}
}
