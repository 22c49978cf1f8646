package ipam

import "slices"

// Segments returns the ring's parts in order, each with its current owner. If only part of the ring is known, the result has gaps.
func (r *Ring) Segments() []Segment {
	out := make([]Segment, len(r.entries))
	successors := make(map[Member]Member)
	for i, e := range r.entries {
		out[i] = Segment{e.Start, r.segment(i).last, e.Version, r.successorOf(e.Owner, successors)}
	}
	return out
}

func (r *Ring) successorOf(m Member, known map[Member]Member) Member {
	if len(r.tombs) == 0 {
		return m
	}
	h, there := known[m]
	if !there {
		h = r.Successor(m)
		known[m] = h
	}
	return h
}

// spansOf returns the space of m, with adjacent segments merged.
func spansOf(segments []Segment, m Member) []span {
	var out []span
	for _, s := range segments {
		if s.Owner != m {
			continue
		}
		if last := len(out) - 1; last >= 0 && uint64(out[last].last)+1 == uint64(s.Start) {
			out[last].last = s.Last
			continue
		}
		out = append(out, s.span())
	}
	return out
}

// ownerAt returns the segment that contains a.
func ownerAt(segments []Segment, a uint32) (Segment, bool) {
	if i, found := slices.BinarySearchFunc(segments, a, func(s Segment, a uint32) int { return s.span().locate(a) }); found {
		return segments[i], true
	}
	return Segment{}, false
}

// give transfers block to the member to, and returns the changed entries. The caller must ensure that from owns the whole block. The
// entries describe the block and the remainder behind it completely, so they are safe for a peer that has missed earlier changes. No
// address outside block changes its owner.
func (r *Ring) give(from, to Member, block span) []Entry {
	end := block.last // end of the segment in which the block ends
	first, last := r.covering(block.first), r.covering(block.last)
	if s := r.segment(last); s.has(block.last) {
		end = s.last
	}
	var changed []Entry
	e := Entry{Start: block.first, Last: block.last, Version: 1, Owner: to}
	if old := r.entries[first]; old.Start == block.first {
		e.Version = r.nextVersion(old)
	}
	changed = append(changed, e)
	for _, e := range r.entries[first+1 : last+1] {
		e.Version, e.Owner, e.Last = r.nextVersion(e), to, min(e.Last, block.last)
		changed = append(changed, e)
	}
	if end > block.last {
		changed = append(changed, Entry{Start: block.last + 1, Last: end, Version: 1, Owner: from})
	}
	for _, e := range changed {
		r.put(e)
	}
	return changed
}

// covering returns the index of the last entry that starts at or before a.
func (r *Ring) covering(a uint32) int {
	i, found := r.find(a)
	if !found {
		i--
	}
	return i
}

// segment returns the addresses that entry i effectively covers.
func (r *Ring) segment(i int) span {
	s := span{r.entries[i].Start, r.entries[i].Last}
	if i+1 < len(r.entries) {
		s.last = min(s.last, r.entries[i+1].Start-1)
	}
	return s
}

// nextVersion returns a version that supersedes every other peer's copy of e.
func (r *Ring) nextVersion(e Entry) uint32 {
	if r.Removed(e.Owner) {
		return e.Version + versionLeap
	}
	return e.Version + 1
}
