package faults

import (
	"container/heap"
	"slices"
	"time"
)

const (
	maxHeld = 512 << 20 // bytes of all delayed frames; more count as overflow
	maxMACs = 1 << 16   // frames for further addresses are flooded

	heldOverhead = 96 // bytes that a held frame needs beside its content
	headerLen    = 14 // of Ethernet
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
			s.links[from][to] = link{from: from, to: to}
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
	if len(frame) < headerLen || slices.Contains(reportAddresses, mac(frame)) {
		return
	}
	s.Learn(mac(frame[6:]), from)
	links := s.links[from]
	if to, known := s.ports[mac(frame)]; known {
		links = links[to : to+1]
	}
	for i := range links {
		if l := &links[i]; l.to != from {
			s.forward(now, l, 0, frame)
		}
	}
}

// forward passes a frame to the first link that selects it, among a pair's narrow links from an index on and its own.
func (s *Switch) forward(now time.Time, own *link, from int, frame []byte) {
	l := own
	if rest := own.narrow[from:]; len(rest) > 0 {
		p := parse(frame)
		if i := slices.IndexFunc(rest, func(l *link) bool { return l.selects(p) }); i >= 0 {
			l = rest[i]
		}
	}
	if l.loses(now) {
		return
	}
	if l.Reset > 0 && parse(frame).resettable() && l.draws(resetStream, l.Reset) {
		l.Dropped.Reset++
		var back []byte
		frame, back = resets(frame)
		s.deliver(l.from, back)
	}
	due, ok := l.admit(now, len(frame))
	if !ok {
		return
	}
	frame, copies := l.damage(frame)
	for range copies {
		switch {
		case l.held == 0 && !due.After(now):
			s.pass(now, l, frame)
		case s.heldBytes >= maxHeld:
			l.Dropped.Overflow++
		default:
			s.sequence++
			s.heldBytes += len(frame) + heldOverhead
			l.held, l.last = l.held+1, later(l.last, due)
			heap.Push(&s.held, &heldFrame{due, s.sequence, l, slices.Clone(frame)})
		}
	}
}

// pass takes a frame from the end of a link to the next one, or delivers it.
func (s *Switch) pass(now time.Time, l *link, frame []byte) {
	l.Passed++
	if own := &s.links[l.from][l.to]; l == own {
		s.deliver(l.to, frame)
	} else {
		s.forward(now, own, slices.Index(own.narrow, l)+1, frame)
	}
}

// down counts a drop and returns true if one of the links that select a held frame passes nothing at this time.
func (s *Switch) down(now time.Time, f *heldFrame) bool {
	own := &s.links[f.link.from][f.link.to]
	return slices.ContainsFunc(own.narrow, func(l *link) bool { return l.selects(parse(f.frame)) && l.down(now) }) || own.down(now)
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
		if !s.down(now, f) {
			s.pass(now, f.link, f.frame)
		}
	}
}

func (s *Switch) release(f *heldFrame) {
	s.heldBytes -= len(f.frame) + heldOverhead
	f.link.held--
}

// Links returns the faults and counters of the links from one port to another. The first is the pair's own, which has no Match.
func (s *Switch) Links(from, to int) []Link {
	own := &s.links[from][to]
	all := []Link{own.Link}
	for _, l := range own.narrow {
		all = append(all, l.Link)
	}
	return all
}

// Link returns the link with a Match from one port to another, and reports whether it exists. A missing one has no faults.
func (s *Switch) Link(from, to int, m Match) (Link, bool) {
	if l := s.find(from, to, m); l != nil {
		return l.Link, true
	}
	return Link{Match: m}, false
}

func (s *Switch) find(from, to int, m Match) *link {
	own := &s.links[from][to]
	if m == (Match{}) {
		return own
	}
	return own.byMatch[m]
}

// link returns the link of a change, which it adds if necessary.
func (s *Switch) link(c Change) *link {
	if l := s.find(c.From, c.To, c.Match); l != nil {
		return l
	}
	own, l := &s.links[c.From][c.To], &link{Match: c.Match, from: c.From, to: c.To}
	if own.byMatch == nil {
		own.byMatch = map[Match]*link{}
	}
	own.narrow, own.byMatch[c.Match] = append(own.narrow, l), l
	return l
}

// A Change sets the faults of one link.
type Change struct {
	From, To int
	Match
	Faults
}

// Apply makes changes. A cut drops the frames on their way at once, so that no later change can revive them. A new flap starts with the
// link down. Held frames wait no longer than a new delay, and a new rate starts with an empty queue.
func (s *Switch) Apply(now time.Time, changes ...Change) {
	latest := map[*link]time.Time{}
	for _, c := range changes {
		l := s.link(c)
		if c.Flap != l.Flap {
			l.flapStart = now
		}
		if c.Delay != l.Delay || c.Jitter != l.Jitter || c.Rate != l.Rate {
			latest[l] = now.Add(c.Delay + c.Jitter)
			l.idle, l.last = now, earlier(l.last, latest[l])
		}
		if l.random[0] == nil {
			l.seed(s.seed)
		}
		if l.Faults = c.Faults; l.Cut {
			l.idle, l.last = now, now
		}
	}
	s.held = slices.DeleteFunc(s.held, func(f *heldFrame) bool {
		if limit, ok := latest[f.link]; ok {
			f.due = earlier(f.due, limit)
		}
		dropped := s.down(now, f)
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
