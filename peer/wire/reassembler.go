package wire

import "slices"

// Limits of a reassembler. A source that exceeds them loses only its own packets. With too many sources, the one that has been silent
// longest loses its incomplete packets.
const (
	maxSources   = 64
	maxInFlight  = 8          // incomplete packets per source
	maxHeld      = 512 * 1024 // bytes of buffers, per source
	smallestHold = 2048       // bytes; buffers grow by doubling from here

	bitmapWords = (MaxPacket/fragmentUnit + 64) / 64
)

// reassembler assembles packets from FRAGMENTs, which may arrive in any order and across batches. It has no timers: an incomplete packet is
// dropped when its space is needed. Buffers are reused for later packets.
type reassembler struct {
	sources []*origin
	clock   uint64 // counts fragments, for least-recently-used eviction
	evicted uint64
}

// origin holds the incomplete packets of one source.
type origin struct {
	source uint32
	used   uint64 // clock at the last fragment
	held   int    // bytes in the buffers of holds
	holds  [maxInFlight]hold
}

// hold is a partly received packet. It is free if total is zero.
type hold struct {
	packet  uint32
	total   int
	arrived int    // bytes
	used    uint64 // clock at the last fragment
	buf     []byte
	seen    [bitmapWords]uint64 // one bit for each fragmentUnit bytes
}

// add stores a FRAGMENT and returns its packet if that is now complete. The packet is valid until the next call, and the caller may modify
// it.
func (a *reassembler) add(source uint32, b []byte) (packet []byte, fault Fault) {
	if len(b) < fragmentLen {
		return nil, FaultShort
	}
	var f fragment
	f.get(b)
	piece := b[fragmentLen:]
	total, offset := int(f.total), int(f.offset)
	if total < minPacket || total > MaxPacket || len(piece) == 0 || f.offset >= f.total || offset+len(piece) > total ||
		offset%fragmentUnit != 0 || len(piece)%fragmentUnit != 0 && offset+len(piece) != total {
		return nil, FaultFragment
	}
	a.clock++
	o := a.origin(source)
	o.used = a.clock
	h := o.find(f.packet)
	if h == nil {
		h = a.start(o, total)
		h.packet, h.total, h.arrived = f.packet, total, 0
		clear(h.seen[:])
	}
	h.used = a.clock
	if h.total != total {
		return nil, FaultFragment
	}
	if !h.mark(offset/fragmentUnit, (offset+len(piece)+fragmentUnit-1)/fragmentUnit) {
		return nil, FaultDuplicate
	}
	copy(h.buf[offset:], piece)
	h.arrived += len(piece)
	if h.arrived < total {
		return nil, FaultNone
	}
	h.total = 0
	return h.buf[:total], FaultNone
}

func (a *reassembler) forget(source uint32) {
	a.sources = slices.DeleteFunc(a.sources, func(o *origin) bool { return o.source == source })
}

// origin returns the state of a source. At maxSources, a new source replaces the one that has been silent longest.
func (a *reassembler) origin(source uint32) *origin {
	var oldest *origin
	for _, o := range a.sources {
		if o.source == source {
			return o
		}
		if oldest == nil || o.used < oldest.used {
			oldest = o
		}
	}
	if len(a.sources) < maxSources {
		o := &origin{source: source}
		a.sources = append(a.sources, o)
		return o
	}
	for i := range oldest.holds {
		if oldest.holds[i].total != 0 {
			a.evicted++
			oldest.holds[i].total = 0
		}
	}
	oldest.source = source
	return oldest
}

// find returns the incomplete packet with that number, or nil.
func (o *origin) find(packet uint32) *hold {
	for i := range o.holds {
		if h := &o.holds[i]; h.total != 0 && h.packet == packet {
			return h
		}
	}
	return nil
}

// start returns a free hold with a buffer of at least total bytes. It evicts the oldest packets until there is one.
func (a *reassembler) start(o *origin, total int) *hold {
	for {
		free, roomy, oldest := o.survey(total)
		if roomy != nil {
			return roomy
		}
		if free != nil && o.grow(free, total) {
			return free
		}
		oldest.total = 0
		a.evicted++
	}
}

// survey returns a free hold whose buffer is too small, a free hold whose buffer is large enough, and the least recently used hold in use.
// Any of them may be nil.
func (o *origin) survey(total int) (free, roomy, oldest *hold) {
	for i := range o.holds {
		h := &o.holds[i]
		switch {
		case h.total != 0:
			if oldest == nil || h.used < oldest.used {
				oldest = h
			}
		case len(h.buf) >= total:
			if roomy == nil || len(h.buf) < len(roomy.buf) {
				roomy = h
			}
		case free == nil || len(h.buf) < len(free.buf):
			free = h
		}
	}
	return free, roomy, oldest
}

// grow gives a free hold a buffer of at least total bytes, releasing the buffers of other free holds if necessary. It returns false if that
// would exceed maxHeld.
func (o *origin) grow(h *hold, total int) bool {
	size := smallestHold
	for size < total && size < MaxPacket {
		size *= 2
	}
	size = min(size, MaxPacket)
	o.held -= len(h.buf)
	h.buf = nil
	for i := 0; i < len(o.holds) && o.held+size > maxHeld; i++ {
		if other := &o.holds[i]; other.total == 0 {
			o.held -= len(other.buf)
			other.buf = nil
		}
	}
	if o.held+size > maxHeld {
		return false
	}
	h.buf = make([]byte, size)
	o.held += size
	return true
}

// mark marks the units [from, to) as received. It returns false and marks nothing if one of them already was.
func (h *hold) mark(from, to int) bool {
	for pass := range 2 {
		for at := from; at < to; {
			word, low := at/64, at%64
			n := min(64-low, to-at)
			bits := (^uint64(0) >> (64 - n)) << low
			if pass == 0 && h.seen[word]&bits != 0 {
				return false
			}
			if pass == 1 {
				h.seen[word] |= bits
			}
			at += n
		}
	}
	return true
}
