package tally

import (
	"hash/maphash"
	"net/netip"
	"sync/atomic"
	"time"
)

// Limits of a tally.
const (
	Size  = 8192 // entries
	Rate  = 200  // new entries a second, for each client
	Burst = 1000 // new entries at once, for each client
)

// FirstEphemeral is the lowest port that Linux gives to clients by default.
const FirstEphemeral = 1 << 15

// Kind says what an entry counts.
type Kind uint8

// The kinds of entries.
const (
	Seen   Kind = iota // the traffic between a client and a service, whatever the policy then does with it
	Midway             // one direction of a TCP connection whose start was missed, and whose ports do not reveal the client
	Denied             // the packets that a policy has denied
	Missed             // the packets of From that got no entry; without any, it marks a client whose counts are estimates
)

// Key identifies an entry.
type Key struct {
	Kind     Kind
	Proto    uint8
	Segment  uint16
	From, To netip.Addr
	Port     uint16 // of To; 0 if the protocol has none
	FromPort uint16 // for Midway only
}

// Count is what an entry has counted since it was last read. The counts of equal keys add up.
type Count struct {
	Key
	Events uint64        // for Seen: the client's SYN segments, or all its packets in other protocols; otherwise packets
	Bytes  uint64        // of IP packets
	Idle   time.Duration // for Denied: the time since the last packet
}

const (
	ways    = 16   // entries in a bucket
	clients = 1024 // budgets; clients with the same hash share one

	free, claimed = 0, 2 // tags that no key has
)

// slot holds one entry. Its key is written while the tag is claimed, and constant until Read frees the slot.
type slot struct {
	events, bytes atomic.Uint64
	last          atomic.Uint32
	key           packed
}

// packed is a Key without pointers, so that the garbage collector does not touch the unused pages of a Table.
type packed struct {
	from, to                [16]byte
	segment, port, fromPort uint16
	kind                    Kind
	proto                   uint8
}

func (k *Key) pack() packed {
	return packed{k.From.As16(), k.To.As16(), k.Segment, k.Port, k.FromPort, k.Kind, k.Proto}
}

func (p *packed) unpack() Key {
	k := Key{p.kind, p.proto, p.segment, netip.AddrFrom16(p.from).Unmap(), netip.AddrFrom16(p.to).Unmap(), p.port, p.fromPort}
	if k.Kind == Missed {
		k.To = netip.Addr{}
	}
	return k
}

// Table is a tally in memory. Its times are seconds since an epoch that the caller chooses.
type Table struct {
	seed    maphash.Seed
	tags    [Size]atomic.Uint64 // keyed hashes of the slots' keys; keys with equal tags count as one
	slots   [Size]slot
	budgets [clients]atomic.Uint64 // the time at which a client's burst is whole again, in units of 1/Rate seconds
	lost    atomic.Uint64          // packets for which not even an entry of the kind Missed had room
}

// New returns an empty table.
func New(seed maphash.Seed) *Table { return &Table{seed: seed} }

// locate returns a key's tag and the first slot of its bucket.
func (t *Table) locate(k *Key) (tag uint64, first int) {
	tag = maphash.Comparable(t.seed, k.pack()) | 1
	return tag, int(tag>>1%(Size/ways)) * ways
}

func (s *slot) add(now uint32, events, bytes int) {
	if s.last.Load() != now {
		s.last.Store(now)
	}
	if events > 0 {
		s.events.Add(uint64(events))
	}
	s.bytes.Add(uint64(bytes))
}

// Add counts a packet in an entry, and reports whether the entry exists.
func (t *Table) Add(now uint32, k *Key, events, bytes int) bool {
	tag, first := t.locate(k)
	for i := first; i < first+ways; i++ {
		if t.tags[i].Load() == tag {
			t.slots[i].add(now, events, bytes)
			return true
		}
	}
	return false
}

// Create is like Add, but creates a missing entry. It counts the packet as Missed if the client is over its limit or the table is full.
func (t *Table) Create(now uint32, k *Key, events, bytes int) {
	if t.Add(now, k, events, bytes) || t.spend(now, k.From) && t.insert(now, k, events, bytes) {
		return
	}
	missed := &Key{Kind: Missed, Segment: k.Segment, From: k.From}
	if !t.Add(now, missed, 1, bytes) && !t.insert(now, missed, 1, bytes) {
		t.lost.Add(1)
	}
}

// spend takes one entry from a client's budget, and reports whether there was one. Concurrent calls may take the same one.
func (t *Table) spend(now uint32, client netip.Addr) bool {
	budget, present := &t.budgets[maphash.Comparable(t.seed, client.As16())%clients], uint64(now)*Rate
	whole := max(budget.Load(), present) + 1
	if whole > present+Burst {
		return false
	}
	budget.Store(whole)
	return true
}

func (t *Table) insert(now uint32, k *Key, events, bytes int) bool {
	tag, first := t.locate(k)
	for i := first; i < first+ways; i++ {
		if t.tags[i].Load() == free && t.tags[i].CompareAndSwap(free, claimed) {
			t.slots[i].key = k.pack()
			t.slots[i].add(now, events, bytes)
			t.tags[i].Store(tag)
			return true
		}
	}
	return false
}

// Read returns what the entries have counted since the last call. It frees the idle entries in the upper half of each bucket, so new ones
// find room. A nil table has no entries.
func (t *Table) Read(now uint32) (list []Count) {
	if t == nil {
		return nil
	}
	for i := range t.tags {
		if tag := t.tags[i].Load(); tag == free || tag == claimed {
			continue
		}
		s := &t.slots[i]
		c := Count{Key: s.key.unpack(), Events: s.events.Swap(0), Bytes: s.bytes.Swap(0)}
		if c.Kind == Denied {
			c.Idle = time.Duration(now-min(now, s.last.Load())) * time.Second
		}
		if c.Events+c.Bytes > 0 {
			list = append(list, c)
		} else if i%ways >= ways/2 {
			t.tags[i].Store(free)
		}
	}
	if n := t.lost.Swap(0); n > 0 {
		list = append(list, Count{Kind: Missed, Events: n})
	}
	return list
}
