package stack

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
)

// SegmentID identifies one of the isolated Ethernets that share hosts and peers. Segment 0 is the default network; its Switch is not part
// of Segments.
type SegmentID uint16

// LastSegment is the highest ID, the same as for VLANs (IEEE 802.1Q, table 9-2).
const LastSegment SegmentID = 4094

// Segments holds a Switch for each segment above 0 that has a local port. A switch knows only its own segment's ports, so a frame cannot
// leave its segment, whatever it contains.
//
//	local ports    in one segment each
//	remote ports   in all segments: the peers
//
// All methods are safe for concurrent use.
type Segments struct {
	cfg Config
	own netip.Prefix

	table atomic.Pointer[[]*Switch] // by ID; nil for unused segments

	mu      sync.Mutex // guards the fields below, and replacing table
	members map[SegmentID]int
	peers   map[Port]bool // true if bypassed
	past    Counters      // of removed switches
}

// NewSegments returns an empty set of segments. cfg configures the switch of each segment.
func NewSegments(cfg Config) *Segments {
	s := &Segments{cfg: cfg, members: map[SegmentID]int{}, peers: map[Port]bool{}}
	s.table.Store(&[]*Switch{})
	return s
}

// HostOnly is Switch.HostOnly for every segment. It must be called before the first AddLocal.
func (s *Segments) HostOnly(p netip.Prefix) { s.own = p }

// Of returns the switch of a segment, or nil if the segment has no local port.
func (s *Segments) Of(id SegmentID) *Switch {
	if t := *s.table.Load(); int(id) < len(t) {
		return t[id]
	}
	return nil
}

// InUse returns the segments that have local ports, sorted.
func (s *Segments) InUse() []SegmentID {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.members))
}

// AddLocal adds a local port to a segment and returns the segment's switch. The caller must not add a port to two segments.
func (s *Segments) AddLocal(id SegmentID, p Port) *Switch {
	if id == 0 || id > LastSegment {
		panic(fmt.Sprintf("stack: add port %d to segment %d", p, id))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	sw := s.Of(id)
	if sw == nil {
		sw = NewSwitch(s.cfg)
		sw.HostOnly(s.own)
		for peer, bypassed := range s.peers {
			sw.AddPort(peer, Remote)
			sw.Bypass(peer, bypassed)
		}
		s.set(id, sw)
	}
	s.members[id]++
	sw.AddPort(p, Local)
	return sw
}

// RemoveLocal removes a port that AddLocal added. Removing the last one discards the segment's switch.
func (s *Segments) RemoveLocal(id SegmentID, p Port) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sw := s.Of(id)
	if sw == nil {
		return
	}
	sw.RemovePort(p)
	if s.members[id]--; s.members[id] == 0 {
		delete(s.members, id)
		s.set(id, nil)
		s.past.add(sw.Counters())
	}
}

func (s *Segments) set(id SegmentID, sw *Switch) {
	next := slices.Clone(*s.table.Load())
	for int(id) >= len(next) {
		next = append(next, nil)
	}
	next[id] = sw
	s.table.Store(&next)
}

// AddPeer adds a peer's port to every segment; see Switch.Bypass for bypassed. It does nothing if the port exists.
func (s *Segments) AddPeer(p Port, bypassed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, there := s.peers[p]; there {
		return
	}
	s.peers[p] = bypassed
	for id := range s.members {
		s.Of(id).AddPort(p, Remote)
		s.Of(id).Bypass(p, bypassed)
	}
}

// RemovePeer removes a peer's port from every segment.
func (s *Segments) RemovePeer(p Port) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.peers, p)
	for id := range s.members {
		s.Of(id).RemovePort(p)
	}
}

// Bypass is Switch.Bypass for every segment.
func (s *Segments) Bypass(p Port, on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, there := s.peers[p]; !there {
		return
	}
	s.peers[p] = on
	for id := range s.members {
		s.Of(id).Bypass(p, on)
	}
}

// Age is Switch.Age for every segment.
func (s *Segments) Age(now Stamp) {
	for _, sw := range *s.table.Load() {
		if sw != nil {
			sw.Age(now)
		}
	}
}

// Counters returns the sum of all segments' counters, including removed segments.
func (s *Segments) Counters() Counters {
	s.mu.Lock()
	defer s.mu.Unlock()
	sum := s.past
	for id := range s.members {
		sum.add(s.Of(id).Counters())
	}
	return sum
}

func (c *Counters) add(more Counters) {
	for i, n := range more.Drops {
		c.Drops[i] += n
	}
	c.Moved += more.Moved
	c.NotLearnt += more.NotLearnt
	c.BadIGMP += more.BadIGMP
	c.BadMLD += more.BadMLD
	c.GroupsRefused += more.GroupsRefused
}
