package faults

import (
	"container/heap"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	maxHeld = 512 << 20 // bytes of all delayed frames; more count as overflow
	maxMACs = 1 << 16   // frames for further addresses are flooded

	heldOverhead = 96 // bytes that a held frame needs beside its content
)

type mac [6]byte

// Hosts send their IGMPv3 and MLDv2 reports to these addresses, for multicast routers. There is no such router, and the kernel's reports
// would disturb the counters and the random choices. The switch therefore discards them.
var reportAddresses = []mac{{0x01, 0x00, 0x5e, 0, 0, 0x16}, {0x33, 0x33, 0, 0, 0, 0x16}}

// Switch forwards frames between ports, which are numbered from 0.
type Switch struct {
	links   [][]link // by source and destination
	ports   map[mac]int
	seed    uint64
	deliver func(port int, frame []byte)

	held      heldFrames
	heldBytes int
	sequence  uint64
}

// NewSwitch returns a switch without faults. Send and Advance call deliver, which must not retain the frame.
func NewSwitch(ports int, seed uint64, deliver func(port int, frame []byte)) *Switch {
	s := &Switch{links: make([][]link, ports), ports: map[mac]int{}, seed: seed, deliver: deliver}
	for from := range s.links {
		s.links[from] = make([]link, ports)
		for to := range ports {
			s.links[from][to].to = to
		}
	}
	return s
}

// Learn records the port of an address. Send does that for the source of every frame.
func (s *Switch) Learn(address [6]byte, port int) {
	if _, known := s.ports[address]; address[0]&1 == 0 && (known || len(s.ports) < maxMACs) {
		s.ports[address] = port
	}
}

// Send forwards a frame from a port. Frames for a group or an unknown address go to all other ports.
func (s *Switch) Send(now time.Time, from int, frame []byte) {
	if len(frame) < 14 || slices.Contains(reportAddresses, mac(frame)) {
		return
	}
	s.Learn(mac(frame[6:]), from)
	links := s.links[from]
	if to, known := s.ports[mac(frame)]; known {
		links = links[to : to+1]
	}
	for i := range links {
		if l := &links[i]; l.to != from {
			s.send(now, l, frame)
		}
	}
}

func (s *Switch) send(now time.Time, l *link, frame []byte) {
	due, ok := l.admit(now, len(frame))
	switch {
	case !ok:
	case l.held == 0 && !due.After(now):
		l.Passed++
		s.deliver(l.to, frame)
	case s.heldBytes >= maxHeld:
		l.Dropped.Overflow++
	default:
		s.sequence++
		s.heldBytes += len(frame) + heldOverhead
		l.held, l.last = l.held+1, later(l.last, due)
		heap.Push(&s.held, &heldFrame{due, s.sequence, l, slices.Clone(frame)})
	}
}

// Deadline returns when Advance has the next frame to deliver, or false if no frame is held.
func (s *Switch) Deadline() (time.Time, bool) {
	if len(s.held) == 0 {
		return time.Time{}, false
	}
	return s.held[0].due, true
}

// Advance delivers the frames that are due.
func (s *Switch) Advance(now time.Time) {
	for len(s.held) > 0 && !s.held[0].due.After(now) {
		f := heap.Pop(&s.held).(*heldFrame)
		s.release(f)
		if !f.link.down(now) {
			f.link.Passed++
			s.deliver(f.link.to, f.frame)
		}
	}
}

func (s *Switch) release(f *heldFrame) {
	s.heldBytes -= len(f.frame) + heldOverhead
	f.link.held--
}

// Link returns the faults and counters of the link between two ports.
func (s *Switch) Link(from, to int) Link { return s.links[from][to].Link }

// A Change sets the faults of one link.
type Change struct {
	From, To int
	Faults
}

// Apply makes changes. A cut drops the frames on their way at once, so that no later change can revive them. A new flap starts with the
// link down. Held frames wait no longer than a new delay, and a new rate starts with an empty queue.
func (s *Switch) Apply(now time.Time, changes ...Change) {
	latest := map[*link]time.Time{}
	for _, c := range changes {
		l := &s.links[c.From][c.To]
		if c.Flap != l.Flap {
			l.flapStart = now
		}
		if c.Delay != l.Delay || c.Jitter != l.Jitter || c.Rate != l.Rate {
			latest[l] = now.Add(c.Delay + c.Jitter)
			l.idle, l.last = now, earlier(l.last, latest[l])
		}
		if l.loss == nil {
			stream := uint64(c.From)<<33 | uint64(c.To)<<1
			l.loss, l.jitter = rand.New(rand.NewPCG(s.seed, stream)), rand.New(rand.NewPCG(s.seed, stream|1))
		}
		if l.Faults = c.Faults; l.Cut {
			l.idle, l.last = now, now
		}
	}
	s.held = slices.DeleteFunc(s.held, func(f *heldFrame) bool {
		if limit, ok := latest[f.link]; ok {
			f.due = earlier(f.due, limit)
		}
		dropped := f.link.down(now)
		if dropped {
			s.release(f)
		}
		return dropped
	})
	heap.Init(&s.held)
}

type heldFrame struct {
	due      time.Time
	sequence uint64 // orders frames that are due at the same time
	link     *link
	frame    []byte
}

// heldFrames implements heap.Interface.
type heldFrames []*heldFrame

func (h heldFrames) Len() int      { return len(h) }
func (h heldFrames) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *heldFrames) Push(f any)   { *h = append(*h, f.(*heldFrame)) }

func (h heldFrames) Less(i, j int) bool {
	if c := h[i].due.Compare(h[j].due); c != 0 {
		return c < 0
	}
	return h[i].sequence < h[j].sequence
}

func (h *heldFrames) Pop() any {
	last := len(*h) - 1
	f := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return f
}
