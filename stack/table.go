package stack

import (
	"fmt"
	"sync/atomic"
)

// maxProbes bounds the probe sequence of a lookup. At half load, the longest run in a table of 131,072 slots is about a hundred.
const maxProbes = 256

// slot is one slot of the table. An entry is MAC(48) | port(16):
//
//	 0           free: probing stops here
//	 MAC | port  live
//	 MAC | 0     dead: expired, or its port removed; probing continues, and any MAC may reuse it
//
//	      learn              Age, forget
//	0 ───────────► MAC|port ─────────────► MAC|0 ──► 0   (by the next Age, and only at the end of a run)
//	                   ▲                     │
//	                   └──── learn, any MAC ─┘
type slot struct {
	entry atomic.Uint64
	seen  atomic.Uint32 // Stamp of the last frame
	_     uint32        // four slots to a cache line
}

// macTable is a lock-free hash table from MAC to port, with open addressing and linear probing. learn and lookup are safe for concurrent
// use. age and forget may run concurrently with them, but only one at a time.
//
// Two goroutines that learn the same new MAC race for the first free slot, and the loser finds the winner's entry. A MAC can be inserted
// twice only if an earlier slot becomes free between the two. Lookups never reach the later copy, and age removes it.
type macTable struct {
	slots     []slot
	mask      uint64
	seed      uint64
	capacity  int64
	behind    []atomic.Int32 // live entries per port; nil if ports have no limit
	maxAge    Stamp
	live      atomic.Int64
	moved     atomic.Uint64
	notLearnt atomic.Uint64
}

func (t *macTable) init(capacity int, maxAge Stamp, seed uint64) {
	n := 16
	for n < 2*capacity {
		n *= 2
	}
	t.slots = make([]slot, n)
	t.mask = uint64(n - 1)
	t.seed = seed
	t.capacity = int64(capacity)
	t.maxAge = maxAge
}

// home returns the start of a MAC's probe sequence. The mixer is the 64-bit finaliser of MurmurHash3 (public domain). The seed keeps a
// container from choosing addresses that collide.
func (t *macTable) home(mac uint64) uint64 {
	h := mac ^ t.seed
	h ^= h >> 33
	h *= 0xff51afd7ed558ccd
	h ^= h >> 33
	h *= 0xc4ceb9fe1a85ec53
	h ^= h >> 33
	return h
}

// lookup returns the port on which a MAC was last seen, or 0 if it is unknown or expired.
func (t *macTable) lookup(mac uint64, now Stamp) Port {
	h := t.home(mac)
	for i := range uint64(maxProbes) {
		s := &t.slots[(h+i)&t.mask]
		e := s.entry.Load()
		if e == 0 {
			return 0
		}
		if e>>16 == mac {
			if now.since(Stamp(s.seen.Load())) >= t.maxAge {
				return 0
			}
			return Port(e)
		}
	}
	return 0
}

// learn records that a MAC was seen on a port; neither may be zero. If bound is positive, the port learns at most that many MACs.
func (t *macTable) learn(mac uint64, port Port, now Stamp, bound int32) {
	want := mac<<16 | uint64(port)
	h := t.home(mac)
	for i := range uint64(maxProbes) {
		s := &t.slots[(h+i)&t.mask]
		e := s.entry.Load()
		if e == want {
			// Store once a second rather than per frame, so that the cache line stays shared between cores.
			if s.seen.Load() != uint32(now) {
				s.seen.Store(uint32(now))
			}
			return
		}
		if e == 0 || e>>16 == mac {
			break
		}
	}
	if bound > 0 && t.behind[port].Load() >= bound {
		t.notLearnt.Add(1)
		return
	}
	for !t.insert(mac, want, now) {
		// Another goroutine changed the slot; retry.
	}
}

// insert adds, moves or revives a MAC. It returns false if it lost a race and must be retried.
func (t *macTable) insert(mac, want uint64, now Stamp) bool {
	var free *slot
	var was uint64
	h := t.home(mac)
	for i := range uint64(maxProbes) {
		s := &t.slots[(h+i)&t.mask]
		e := s.entry.Load()
		if e != 0 && e>>16 == mac {
			return t.take(s, e, want, now)
		}
		if free == nil && Port(e) == 0 {
			free, was = s, e
		}
		if e == 0 {
			break
		}
	}
	if free == nil {
		t.notLearnt.Add(1)
		return true
	}
	return t.take(free, was, want, now)
}

// take swaps a slot's entry from was to want. It stores the stamp first, so that no reader sees the new entry with an old stamp.
func (t *macTable) take(s *slot, was, want uint64, now Stamp) bool {
	grows := Port(was) == 0
	if grows && t.live.Add(1) > t.capacity {
		t.live.Add(-1)
		t.notLearnt.Add(1)
		return true
	}
	s.seen.Store(uint32(now))
	if s.entry.CompareAndSwap(was, want) {
		if !grows && was != want {
			t.moved.Add(1)
		}
		t.count(was, -1)
		t.count(want, 1)
		return true
	}
	if grows {
		t.live.Add(-1)
	}
	return false
}

// count adjusts the number of entries of the entry's port.
func (t *macTable) count(entry uint64, change int32) {
	if port := Port(entry); port != 0 && t.behind != nil {
		t.behind[port].Add(change)
	}
}

// kill marks a live entry dead, unless it has changed since it was read.
func (t *macTable) kill(s *slot, e uint64) {
	if s.entry.CompareAndSwap(e, e&^0xffff) {
		t.live.Add(-1)
		t.count(e, -1)
	}
}

// age frees slots that were already dead, then kills expired and unreachable entries. Freeing waits for the next call, so that no
// concurrent learn is still probing past a slot that it saw alive.
func (t *macTable) age(now Stamp) {
	next := t.slots[0].entry.Load()
	for i := len(t.slots) - 1; i >= 0; i-- {
		s := &t.slots[i]
		e := s.entry.Load()
		if e != 0 && Port(e) == 0 && next == 0 && s.entry.CompareAndSwap(e, 0) {
			e = 0
		}
		next = e
	}
	for i := range t.slots {
		s := &t.slots[i]
		e := s.entry.Load()
		if Port(e) == 0 {
			continue
		}
		if now.since(Stamp(s.seen.Load())) >= t.maxAge || t.first(e>>16) != s {
			t.kill(s, e)
		}
	}
}

// first returns the slot in which a lookup finds a MAC, or nil.
func (t *macTable) first(mac uint64) *slot {
	h := t.home(mac)
	for i := range uint64(maxProbes) {
		s := &t.slots[(h+i)&t.mask]
		e := s.entry.Load()
		if e == 0 {
			return nil
		}
		if e>>16 == mac {
			return s
		}
	}
	return nil
}

// forget kills all entries of a port.
func (t *macTable) forget(port Port) {
	if t.live.Load() == 0 { // as when a daemon starts with hundreds of ports
		return
	}
	for i := range t.slots {
		s := &t.slots[i]
		if e := s.entry.Load(); Port(e) == port {
			t.kill(s, e)
		}
	}
}

// check verifies the table's invariants. It must not run concurrently with other methods.
func (t *macTable) check() error {
	live, behind := int64(0), map[Port]int32{}
	for i := range t.slots {
		e := t.slots[i].entry.Load()
		if Port(e) == 0 {
			continue
		}
		live++
		behind[Port(e)]++
		if mac := macFromBits(e >> 16); mac.IsMulticast() || e>>16 == 0 {
			return fmt.Errorf("table: learnt %v, which is not a unicast address", mac)
		}
		if t.first(e>>16) != &t.slots[i] {
			return fmt.Errorf("table: %v is out of reach", macFromBits(e>>16))
		}
	}
	if n := t.live.Load(); n != live || n > t.capacity {
		return fmt.Errorf("table: %d entries, counted as %d, room for %d", live, n, t.capacity)
	}
	for p := range t.behind {
		if n := t.behind[p].Load(); n != behind[Port(p)] {
			return fmt.Errorf("table: %d entries behind port %d, counted as %d", behind[Port(p)], p, n)
		}
	}
	return nil
}
