package ipam

import (
	"iter"
	"math/bits"
)

// bitmap is a sparse set of addresses, stored in chunks of 65,536 addresses (8 KiB). Empty chunks take no memory.
type bitmap struct {
	chunks map[uint32]*chunk
	n      int
}

type chunk struct {
	n    int
	word [1024]uint64
}

func (b *bitmap) has(a uint32) bool {
	c := b.chunks[a>>16]
	return c != nil && c.word[a>>6&1023]&(1<<(a&63)) != 0
}

func (b *bitmap) add(a uint32) {
	c := b.chunks[a>>16]
	if c == nil {
		if b.chunks == nil {
			b.chunks = map[uint32]*chunk{}
		}
		c = &chunk{}
		b.chunks[a>>16] = c
	}
	if w, bit := &c.word[a>>6&1023], uint64(1)<<(a&63); *w&bit == 0 {
		*w |= bit
		c.n++
		b.n++
	}
}

func (b *bitmap) remove(a uint32) {
	if !b.has(a) {
		return
	}
	c := b.chunks[a>>16]
	c.word[a>>6&1023] &^= 1 << (a & 63)
	b.n--
	if c.n--; c.n == 0 {
		delete(b.chunks, a>>16)
	}
}

// next returns the first address in [a, last] that is in the set, or, if in is false, the first that is not.
func (b *bitmap) next(a, last uint32, in bool) (uint32, bool) {
	for a <= last {
		end := min(last, a|(1<<16-1)) // last address to search in this chunk
		switch c := b.chunks[a>>16]; {
		case c == nil && !in:
			return a, true
		case c == nil || !in && c.n == 1<<16: // no match in this chunk
		default:
			if found, ok := c.next(a, end, in); ok {
				return found, true
			}
		}
		if end == last {
			break
		}
		a = end + 1
	}
	return 0, false
}

// next is like bitmap.next, for a and last within the chunk.
func (c *chunk) next(a, last uint32, in bool) (uint32, bool) {
	for {
		w := c.word[a>>6&1023]
		if !in {
			w = ^w
		}
		if w = w >> (a & 63) << (a & 63); w != 0 {
			a = a&^63 + uint32(bits.TrailingZeros64(w))
			return a, a <= last
		}
		if a |= 63; a >= last {
			return 0, false
		}
		a++
	}
}

// runs yields the longest runs of addresses within s that are in the set or, if in is false, that are not.
func (b *bitmap) runs(s span, in bool) iter.Seq[span] {
	return func(yield func(span) bool) {
		for at := s.first; ; {
			first, found := b.next(at, s.last, in)
			if !found {
				return
			}
			end, more := b.next(first, s.last, !in)
			if !more {
				yield(span{first, s.last})
				return
			}
			if at = end; !yield(span{first, end - 1}) {
				return
			}
		}
	}
}

// members yields the addresses of s that are in the set.
func (b *bitmap) members(s span) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		a, found := b.next(s.first, s.last, true)
		for found && yield(a) && a < s.last {
			a, found = b.next(a+1, s.last, true)
		}
	}
}

// count returns the number of addresses of s that are in the set.
func (b *bitmap) count(s span) (n int) {
	for run := range b.runs(s, true) {
		n += int(run.size())
	}
	return n
}
