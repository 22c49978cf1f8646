package ipam

import (
	"cmp"
	"encoding/binary"
	"maps"
	"net/netip"
	"slices"
	"time"
)

// Holding is an address and its holder.
type Holding struct {
	OwnerID   string
	CIDR      netip.Prefix // the address, with the length of its subnet's prefix
	Container bool         // the holder is a container, and the holding ends with it
	Chosen    bool         // a user chose this address
}

// holdings stores the addresses in use on this host. Addresses outside the range are only recorded.
type holdings struct {
	within     netip.Prefix // the range
	inside     *table       // at most one for each number
	borrowed   map[place]Holding
	borrowedBy map[string][]place // the keys of borrowed by owner ID
	later      map[place]bool     // the tickets that are not the first of their addresses
	outside    map[netip.Addr]Holding
	byOwnerID  map[string][]netip.Addr // the keys of outside by owner ID, sorted
	dying      map[string]time.Time    // when the addresses of dead containers expire, by owner ID
}

func newHoldings(within netip.Prefix) holdings {
	return holdings{
		within: within, inside: newTable(), borrowed: map[place]Holding{}, borrowedBy: map[string][]place{}, later: map[place]bool{},
		outside: map[netip.Addr]Holding{}, byOwnerID: map[string][]netip.Addr{}, dying: map[string]time.Time{},
	}
}

// get returns the holding of a that is no loan.
func (h *holdings) get(a netip.Addr) (Holding, bool) {
	if !h.within.Contains(a) {
		v, there := h.outside[a]
		return v, there
	}
	n := h.inside.lookAddr(toUint(a))
	if n == 0 {
		return Holding{}, false
	}
	return h.inside.holding(n), true
}

func (t *table) holding(n uint32) Holding {
	r := t.record(n)
	return Holding{string(r.ownerIDIn(t.text)), netip.PrefixFrom(toAddr(r.addr), int(r.bits)), r.container, r.chosen}
}

// set stores w and replaces any other holding of its address.
func (h *holdings) set(w Holding) {
	a := w.CIDR.Addr()
	in := h.within.Contains(a)
	old, there := h.get(a)
	switch {
	case there && old.OwnerID != w.OwnerID:
		h.remove(a)
	case there && in:
		r := h.inside.record(h.inside.lookAddr(toUint(a)))
		r.bits, r.container, r.chosen = uint8(w.CIDR.Bits()), w.Container, w.Chosen
		return
	}
	if in {
		h.inside.add(toUint(a), w)
		return
	}
	h.outside[a] = w
	list := h.byOwnerID[w.OwnerID]
	if i, known := slices.BinarySearchFunc(list, a, netip.Addr.Compare); !known {
		h.byOwnerID[w.OwnerID] = slices.Insert(list, i, a)
	}
}

// remove deletes the holding of a.
func (h *holdings) remove(a netip.Addr) {
	old, there := h.get(a)
	switch {
	case !there:
		return
	case h.within.Contains(a):
		h.inside.remove(toUint(a))
	default:
		delete(h.outside, a)
		left := slices.DeleteFunc(h.byOwnerID[old.OwnerID], func(had netip.Addr) bool { return had == a })
		if h.byOwnerID[old.OwnerID] = left; len(left) == 0 {
			delete(h.byOwnerID, old.OwnerID)
		}
	}
	if len(h.of(old.OwnerID)) == 0 {
		delete(h.dying, old.OwnerID)
	}
}

// of returns the holdings of an owner ID: first those in the range, in the order of allocation, then the others.
func (h *holdings) of(ownerID string) []Holding {
	var out []Holding
	for n := h.inside.lookOwnerID(ownerID); n != 0; n = h.inside.record(n).next {
		out = append(out, h.inside.holding(n))
	}
	for _, p := range h.borrowedBy[ownerID] {
		out = append(out, h.borrowed[p])
	}
	for _, a := range h.byOwnerID[ownerID] {
		out = append(out, h.outside[a])
	}
	return out
}

func byAddress(x, y Holding) int {
	return cmp.Or(x.CIDR.Addr().Compare(y.CIDR.Addr()), cmp.Compare(x.OwnerID, y.OwnerID))
}

// all returns all holdings, sorted by address.
func (h *holdings) all() []Holding {
	out := make([]Holding, 0, h.len())
	for _, n := range h.inside.byAddr.slots {
		if n != 0 {
			out = append(out, h.inside.holding(n))
		}
	}
	for _, v := range h.outside {
		out = append(out, v)
	}
	out = slices.AppendSeq(out, maps.Values(h.borrowed))
	slices.SortFunc(out, byAddress)
	return out
}

func (h *holdings) len() int { return h.inside.byAddr.n + len(h.borrowed) + len(h.outside) }

// table stores the holdings in the range. A million of them take less than 50 MB, which maps of strings cannot achieve. Each holding is a
// 16-byte record, each owner ID is stored once in text, and two indexes find records by address and by owner ID.
//
//	byAddr ─► record ─► text        byOwnerID ─► record ─next─► record (of the same owner ID)
type table struct {
	records   []record
	text      []byte // owner IDs, each prefixed with its length as a uvarint
	waste     int    // unreferenced bytes in text
	unused    uint32 // head of the free list of records, linked by next
	byAddr    index
	byOwnerID index // the first record of each owner ID
}

type record struct {
	addr      uint32
	ownerID   uint32 // offset in text
	next      uint32 // number of the holder's next record; 0 = none
	bits      uint8
	container bool
	chosen    bool
}

// index is a hash table with linear probing. A slot holds a record number, counted from 1, or 0 if it is empty.
type index struct {
	slots []uint32 // a power of two of them
	n     int
	hash  func(n uint32) uint64 // of the key of record n
}

func newTable() *table {
	t := &table{}
	t.byAddr = index{slots: make([]uint32, 16), hash: func(n uint32) uint64 { return mix(uint64(t.record(n).addr)) }}
	t.byOwnerID = index{slots: make([]uint32, 16), hash: func(n uint32) uint64 { return hashText(t.record(n).ownerIDIn(t.text)) }}
	return t
}

// hashText is FNV-1a with a final mix that improves the low bits.
func hashText[T string | []byte](s T) uint64 {
	h := uint64(0xcbf29ce484222325)
	for i := range len(s) {
		h = (h ^ uint64(s[i])) * 0x100000001b3
	}
	return mix(h)
}

func (t *table) record(n uint32) *record { return &t.records[n-1] }

func (r *record) ownerIDIn(text []byte) []byte {
	size, w := binary.Uvarint(text[r.ownerID:])
	return text[int(r.ownerID)+w:][:size]
}

// lookAddr returns the record number of an address, or 0.
func (t *table) lookAddr(a uint32) uint32 {
	return t.byAddr.slots[t.byAddr.find(mix(uint64(a)), func(n uint32) bool { return t.record(n).addr == a })]
}

// lookOwnerID returns the number of a holder's first record, or 0.
func (t *table) lookOwnerID(ownerID string) uint32 {
	matches := func(n uint32) bool { return string(t.record(n).ownerIDIn(t.text)) == ownerID }
	return t.byOwnerID.slots[t.byOwnerID.find(hashText(ownerID), matches)]
}

// add adds a record for an address, which must not have one yet.
func (t *table) add(a uint32, h Holding) {
	ownerID, n := h.OwnerID, t.fresh()
	*t.record(n) = record{addr: a, bits: uint8(h.CIDR.Bits()), container: h.Container, chosen: h.Chosen}
	if first := t.lookOwnerID(ownerID); first != 0 {
		t.record(n).ownerID = t.record(first).ownerID
		last := first
		for t.record(last).next != 0 {
			last = t.record(last).next
		}
		t.record(last).next = n
	} else {
		t.record(n).ownerID = t.write(ownerID)
		t.byOwnerID.insert(n)
	}
	t.byAddr.insert(n)
}

// fresh returns the number of an unused record.
func (t *table) fresh() uint32 {
	if n := t.unused; n != 0 {
		t.unused = t.record(n).next
		return n
	}
	t.records = append(grow(t.records, 1), record{})
	return uint32(len(t.records))
}

// grow makes room for n more elements. It enlarges s by an eighth, because append would waste too much memory.
func grow[T any](s []T, n int) []T {
	if len(s)+n <= cap(s) {
		return s
	}
	return append(make([]T, 0, len(s)+len(s)/8+n+16), s...)
}

// write appends an owner ID to text and returns its offset.
func (t *table) write(ownerID string) uint32 {
	t.text = grow(t.text, len(ownerID)+binary.MaxVarintLen16)
	at := uint32(len(t.text))
	t.text = binary.AppendUvarint(t.text, uint64(len(ownerID)))
	t.text = append(t.text, ownerID...)
	return at
}

// remove deletes the record of an address, which must have one.
func (t *table) remove(a uint32) {
	n := t.lookAddr(a)
	r := t.record(n)
	ownerID := r.ownerIDIn(t.text)
	t.byAddr.remove(n)
	first := t.lookOwnerID(string(ownerID))
	switch {
	case first != n:
		before := first
		for t.record(before).next != n {
			before = t.record(before).next
		}
		t.record(before).next = r.next
	case r.next != 0:
		t.byOwnerID.slots[t.byOwnerID.slotOf(n)] = r.next
	default:
		t.byOwnerID.remove(n)
		t.waste += len(ownerID) + 1
	}
	*r = record{next: t.unused}
	t.unused = n
	if t.waste > 1<<12 && t.waste > len(t.text)/2 {
		t.rewrite()
	}
}

// rewrite compacts text.
func (t *table) rewrite() {
	old := t.text
	t.text, t.waste = make([]byte, 0, len(old)/2), 0
	for _, first := range t.byOwnerID.slots {
		if first == 0 {
			continue
		}
		at := t.write(string(t.record(first).ownerIDIn(old)))
		for n := first; n != 0; n = t.record(n).next {
			t.record(n).ownerID = at
		}
	}
}

// find probes from a hash. It returns the first slot that is empty or has a matching record.
func (x *index) find(hash uint64, matches func(n uint32) bool) int {
	mask := len(x.slots) - 1
	i := int(hash) & mask
	for x.slots[i] != 0 && !matches(x.slots[i]) {
		i = (i + 1) & mask
	}
	return i
}

// slotOf returns the slot that has record n, or else the empty slot for it.
func (x *index) slotOf(n uint32) int { return x.find(x.hash(n), func(o uint32) bool { return o == n }) }

// insert adds a record that is not in the index yet. It keeps the load factor at or below 3/4.
func (x *index) insert(n uint32) {
	if x.n++; x.n*4 > len(x.slots)*3 {
		old := x.slots
		x.slots = make([]uint32, 2*len(old))
		for _, o := range old {
			if o != 0 {
				x.slots[x.slotOf(o)] = o
			}
		}
	}
	x.slots[x.slotOf(n)] = n
}

// remove deletes a record and moves later records into the hole where a lookup would otherwise miss them (Knuth, The Art of Computer
// Programming 3, 6.4, algorithm R).
func (x *index) remove(n uint32) {
	hole, mask := x.slotOf(n), len(x.slots)-1
	x.slots[hole] = 0
	x.n--
	for i := (hole + 1) & mask; x.slots[i] != 0; i = (i + 1) & mask {
		if home := int(x.hash(x.slots[i])); (i-home)&mask >= (i-hole)&mask {
			x.slots[hole], x.slots[i] = x.slots[i], 0
			hole = i
		}
	}
}
