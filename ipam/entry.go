package ipam

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/peer"
)

// Member is one incarnation of a peer. Incarnations count from 1, and a removed peer returns with the next one.
type Member struct {
	Name        peer.Name
	Incarnation uint32
}

// IsZero reports whether m is the zero Member, which stands for no peer.
func (m Member) IsZero() bool { return m == Member{} }

// Compare orders members by name, then by incarnation.
func (m Member) Compare(o Member) int {
	return cmp.Or(m.Name.Compare(o.Name), cmp.Compare(m.Incarnation, o.Incarnation))
}

func (m Member) String() string { return fmt.Sprintf("%s@%d", m.Name, m.Incarnation) }

// Entry assigns the addresses from Start to Last, inclusive, to Owner, but only up to the start of the next entry. Addresses between Last
// and the next entry have no known owner. This keeps a peer that knows only part of the ring from claiming the unknown part.
type Entry struct {
	Start, Last uint32
	Version     uint32 // of two entries with the same start, the higher version wins
	Owner       Member
}

func (e Entry) span() span { return span{e.Start, e.Last} }

// Size returns the number of addresses.
func (e Entry) Size() uint64 { return e.span().size() }

// An owner increments an entry's version with each change. A successor adds versionLeap when it changes an inherited entry, so that it wins
// over a former owner that has not learned of its removal. Versions above maxVersion are rejected: no honest peer reaches them, and an
// increment must not overflow.
const (
	versionLeap = 1 << 12
	maxVersion  = 1 << 31
)

// compare orders entries with the same start. The order is total, which makes merging rings a lattice join. Equal versions only result from
// a conflict; their order is arbitrary but the same on all peers.
func (e Entry) compare(o Entry) int {
	return cmp.Or(
		cmp.Compare(e.Version, o.Version),
		o.Owner.Compare(e.Owner),
		cmp.Compare(o.Last, e.Last),
	)
}

// span is an inclusive interval of addresses.
type span struct{ first, last uint32 }

func (s span) size() uint64 { return uint64(s.last) - uint64(s.first) + 1 }

func sizeOf(runs []span) (size uint64) {
	for _, r := range runs {
		size += r.size()
	}
	return size
}

func (s span) has(a uint32) bool { return s.first <= a && a <= s.last }

// locate returns -1, 0 or 1 if s lies before, around or after a. It is the comparison for a binary search in sorted spans.
func (s span) locate(a uint32) int {
	switch {
	case s.last < a:
		return -1
	case s.first > a:
		return 1
	}
	return 0
}

// intersect returns the intersection of two spans and reports whether it is non-empty.
func (s span) intersect(o span) (span, bool) {
	m := span{max(s.first, o.first), min(s.last, o.last)}
	return m, m.first <= m.last
}

// without returns runs minus gone, which must be sorted and disjoint. The result may be runs itself.
func without(runs []span, gone ...span) []span {
	if len(gone) == 0 {
		return runs
	}
	var left []span
	for _, r := range runs {
		next := uint64(r.first)
		for i, _ := slices.BinarySearchFunc(gone, r.first, span.locate); i < len(gone) && gone[i].first <= r.last; i++ {
			if next < uint64(gone[i].first) {
				left = append(left, span{uint32(next), gone[i].first - 1})
			}
			next = uint64(gone[i].last) + 1
		}
		if next <= uint64(r.last) {
			left = append(left, span{uint32(next), r.last})
		}
	}
	return left
}

// disjoint returns a sorted copy of runs, with adjacent and overlapping runs merged.
func disjoint(runs []span) []span {
	runs = slices.Clone(runs)
	slices.SortFunc(runs, func(a, b span) int { return cmp.Compare(a.first, b.first) })
	var out []span
	for _, r := range runs {
		out = extend(out, r, 0)
	}
	return out
}

// extend appends r to sorted runs. It merges r into the last run if at most slack addresses lie between them.
func extend(runs []span, r span, slack uint64) []span {
	if n := len(runs) - 1; n >= 0 && uint64(r.first) <= uint64(runs[n].last)+1+slack {
		runs[n].last = max(runs[n].last, r.last)
		return runs
	}
	return append(runs, r)
}

// Segment is the effective form of an Entry: it ends before the next entry, and a removed owner is replaced by its successor.
type Segment = Entry

// spanOf returns the addresses of an IPv4 prefix.
func spanOf(p netip.Prefix) span {
	first := toUint(p.Masked().Addr())
	return span{first, first | uint32(1<<(32-p.Bits())-1)}
}

func toUint(a netip.Addr) uint32 {
	b := a.As4()
	return binary.BigEndian.Uint32(b[:])
}

func toAddr(a uint32) netip.Addr {
	return netip.AddrFrom4([4]byte{byte(a >> 24), byte(a >> 16), byte(a >> 8), byte(a)})
}
