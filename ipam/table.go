package ipam

import "encoding/binary"

// table stores the holdings in the range. A million of them take less than 50 MB, which maps of strings cannot achieve. Each holding is a
// 16-byte record, each owner ID is stored once in text, and two indexes find records by address and by owner ID.
//
//	byAddr ─► record ─► text        byIdent ─► record ─next─► record (of the same ident)
type table struct {
	records   []record
	text      []byte // owner IDs, each prefixed with its length as a uvarint
	waste     int    // unreferenced bytes in text
	unused    uint32 // head of the free list of records, linked by next
	n         int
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
	slots []uint32
	n     int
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

func (t *table) ownerIDOf(r *record) []byte {
	size, w := binary.Uvarint(t.text[r.ownerID:])
	return t.text[int(r.ownerID)+w : int(r.ownerID)+w+int(size)]
}

func (t *table) hashAddr(n uint32) uint64    { return mix(uint64(t.record(n).addr)) }
func (t *table) hashOwnerID(n uint32) uint64 { return hashText(t.ownerIDOf(t.record(n))) }

// lookAddr returns the record number of an address, or 0.
func (t *table) lookAddr(a uint32) uint32 {
	for i := t.byAddr.first(mix(uint64(a))); ; i = t.byAddr.after(i) {
		n := t.byAddr.at(i)
		if n == 0 || t.record(n).addr == a {
			return n
		}
	}
}

// lookOwnerID returns the number of a holder's first record, or 0.
func (t *table) lookOwnerID(ownerID string) uint32 {
	for i := t.byOwnerID.first(hashText(ownerID)); ; i = t.byOwnerID.after(i) {
		n := t.byOwnerID.at(i)
		if n == 0 || string(t.ownerIDOf(t.record(n))) == ownerID {
			return n
		}
	}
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
		t.byOwnerID.insert(n, t.hashOwnerID)
	}
	t.byAddr.insert(n, t.hashAddr)
	t.n++
}

// fresh returns the number of an unused record. It grows the slice by an eighth, because doubling would waste too much memory.
func (t *table) fresh() uint32 {
	if n := t.unused; n != 0 {
		t.unused = t.record(n).next
		return n
	}
	if len(t.records) == cap(t.records) {
		grown := make([]record, len(t.records), len(t.records)+len(t.records)/8+16)
		copy(grown, t.records)
		t.records = grown
	}
	t.records = append(t.records, record{})
	return uint32(len(t.records))
}

func (t *table) write(ownerID string) uint32 {
	size := len(ownerID) + binary.MaxVarintLen16
	if len(t.text)+size > cap(t.text) {
		grown := make([]byte, len(t.text), len(t.text)+len(t.text)/8+size+64)
		copy(grown, t.text)
		t.text = grown
	}
	at := uint32(len(t.text))
	t.text = binary.AppendUvarint(t.text, uint64(len(ownerID)))
	t.text = append(t.text, ownerID...)
	return at
}

// remove deletes the record of an address.
func (t *table) remove(a uint32) {
	n := t.lookAddr(a)
	if n == 0 {
		return
	}
	r := t.record(n)
	ownerID := t.ownerIDOf(r)
	t.byAddr.remove(n, t.hashAddr)
	first := t.lookOwnerID(string(ownerID))
	switch {
	case first != n:
		before := first
		for t.record(before).next != n {
			before = t.record(before).next
		}
		t.record(before).next = r.next
	case r.next != 0:
		t.byOwnerID.replace(n, r.next, t.hashOwnerID)
	default:
		t.byOwnerID.remove(n, t.hashOwnerID)
		t.waste += len(ownerID) + 1
	}
	*r = record{next: t.unused}
	t.unused = n
	t.n--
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
		size, w := binary.Uvarint(old[t.record(first).ownerID:])
		begin := int(t.record(first).ownerID) + w
		at := t.write(string(old[begin : begin+int(size)]))
		for n := first; n != 0; n = t.record(n).next {
			t.record(n).ownerID = at
		}
	}
}

func (x *index) first(h uint64) int {
	if len(x.slots) == 0 {
		return -1
	}
	return int(h & uint64(len(x.slots)-1))
}

func (x *index) after(i int) int { return (i + 1) & (len(x.slots) - 1) }

func (x *index) at(i int) uint32 {
	if i < 0 {
		return 0
	}
	return x.slots[i]
}

// insert adds a record that is not in the index yet. It keeps the load factor at or below 3/4.
func (x *index) insert(n uint32, hash func(uint32) uint64) {
	if (x.n+1)*4 > len(x.slots)*3 {
		old := x.slots
		x.slots, x.n = make([]uint32, max(16, 2*len(old))), 0
		for _, o := range old {
			if o != 0 {
				x.insert(o, hash)
			}
		}
	}
	i := x.first(hash(n))
	for x.slots[i] != 0 {
		i = x.after(i)
	}
	x.slots[i] = n
	x.n++
}

func (x *index) slotOf(n uint32, hash func(uint32) uint64) int {
	i := x.first(hash(n))
	for x.slots[i] != n {
		i = x.after(i)
	}
	return i
}

// replace replaces record n with another that has the same hash.
func (x *index) replace(n, by uint32, hash func(uint32) uint64) { x.slots[x.slotOf(n, hash)] = by }

// remove deletes a record and moves later records into the hole where a lookup would otherwise miss them (Knuth, The Art of Computer
// Programming 3, 6.4, algorithm R).
func (x *index) remove(n uint32, hash func(uint32) uint64) {
	hole := x.slotOf(n, hash)
	x.slots[hole] = 0
	x.n--
	for i := x.after(hole); x.slots[i] != 0; i = x.after(i) {
		home := x.first(hash(x.slots[i]))
		if (i-home)&(len(x.slots)-1) >= (i-hole)&(len(x.slots)-1) {
			x.slots[hole], x.slots[i] = x.slots[i], 0
			hole = i
		}
	}
}
