package ipam

import (
	"cmp"
	"fmt"
	"net/netip"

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

// Segment is the effective form of an Entry: it ends before the next entry, and a removed owner is replaced by its successor.
type Segment struct {
	Start, Last uint32
	Version     uint32
	Owner       Member
}

// Size returns the number of addresses.
func (s Segment) Size() uint64 { return span{s.Start, s.Last}.size() }

func (s Segment) span() span { return span{s.Start, s.Last} }

// spanOf returns the addresses of an IPv4 prefix.
func spanOf(p netip.Prefix) span {
	first := toUint(p.Masked().Addr())
	return span{first, first | uint32(1<<(32-p.Bits())-1)}
}

func toUint(a netip.Addr) uint32 {
	b := a.As4()
	return uint32(b[0])<<24 | uint32(b[1])<<16 | uint32(b[2])<<8 | uint32(b[3])
}

func toAddr(a uint32) netip.Addr {
	return netip.AddrFrom4([4]byte{byte(a >> 24), byte(a >> 16), byte(a >> 8), byte(a)})
}
