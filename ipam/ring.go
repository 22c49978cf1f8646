package ipam

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"weave.example/weave/peer"
)

// Genesis is the initial state of a ring.
type Genesis struct {
	Range netip.Prefix
	Seeds []peer.Name // the first owners, sorted
}

// ID returns a hash that identifies the genesis, or 0 if it has no seeds.
func (g Genesis) ID() uint64 {
	if len(g.Seeds) == 0 {
		return 0
	}
	h := mix(uint64(toUint(g.Range.Addr()))<<8 | uint64(g.Range.Bits()))
	for _, s := range g.Seeds {
		h = mix(h ^ nameBits(s))
	}
	return h | 1
}

// outranks reports whether g's ring survives when it meets o's. More seeds win, then the lower list of seeds. The result never changes.
func (g Genesis) outranks(o Genesis) bool {
	if len(g.Seeds) != len(o.Seeds) {
		return len(g.Seeds) > len(o.Seeds)
	}
	return slices.CompareFunc(g.Seeds, o.Seeds, peer.Name.Compare) < 0
}

// Delta is a part of a ring, or all of it.
type Delta struct {
	Genesis Genesis
	Entries []Entry           // in any order
	Tombs   map[Member]Member // removed member to successor
	Settled []uint64          // IDs of the geneses that this ring replaced
}

// Empty reports whether d contains nothing but the genesis.
func (d Delta) Empty() bool {
	return len(d.Entries) == 0 && len(d.Tombs) == 0 && len(d.Settled) == 0
}

// split returns d in parts that each fit in a message. The tombstones follow the entries.
func (d Delta) split(nicks map[peer.Name]string) []Delta {
	const entrySize, memberSize = 20, 16 // at most, without the nickname
	var parts []Delta
	var named map[Member]bool
	var room int
	next := func(members ...Member) *Delta {
		if room <= 0 {
			parts = append(parts, Delta{Genesis: d.Genesis, Tombs: map[Member]Member{}})
			named = map[Member]bool{}
			room = chunkEntries * entrySize
		}
		room -= entrySize
		for _, m := range members {
			if !named[m] {
				named[m] = true
				room -= memberSize + len(nicks[m.Name])
			}
		}
		return &parts[len(parts)-1]
	}
	for _, e := range d.Entries {
		part := next(e.Owner)
		part.Entries = append(part.Entries, e)
	}
	for _, gone := range slices.SortedFunc(maps.Keys(d.Tombs), Member.Compare) {
		next(gone, d.Tombs[gone]).Tombs[gone] = d.Tombs[gone]
	}
	next().Settled = d.Settled
	return parts
}

var (
	errGenesis = errors.New("the ring has another genesis")
	errEntry   = errors.New("malformed entry")
)

// Limits on what a ring accepts from other peers. Tombstones are never deleted, but only a user or a peer's death creates one.
const (
	maxEntries     = 1 << 18
	maxTombs       = 1 << 18
	maxIncarnation = 1 << 30
)

// Ring maps addresses to their owners. The zero Ring is not valid; see NewRing.
type Ring struct {
	genesis Genesis
	span    span
	entries []Entry // sorted by start, which is unique
	tombs   map[Member]Member
	settled []uint64 // sorted; no peer adds any, but those that a ring has count in its checksum
	sum     uint64   // checksum of the content; different rings have the same one with probability 2^-64
}

// NewRing returns the initial ring of a genesis. It halves the range at CIDR boundaries until each seed has a part, with the same result on
// every peer. If there are more seeds than addresses, some get none.
func NewRing(g Genesis) *Ring {
	r := emptyRing(g)
	for _, e := range divide(r.span, g.Seeds) {
		r.put(e)
	}
	return r
}

func emptyRing(g Genesis) *Ring {
	return &Ring{genesis: g, span: spanOf(g.Range), tombs: map[Member]Member{}, sum: g.ID()}
}

func divide(s span, seeds []peer.Name) []Entry {
	if len(seeds) == 0 {
		return nil
	}
	if len(seeds) == 1 || s.first == s.last {
		return []Entry{{Start: s.first, Last: s.last, Version: 1, Owner: Member{seeds[0], 1}}}
	}
	middle := s.first + uint32(s.size()/2)
	half := len(seeds) / 2
	return append(divide(span{s.first, middle - 1}, seeds[:half]), divide(span{middle, s.last}, seeds[half:])...)
}

// Merge merges d into the ring and returns the part that was new. It is commutative, associative and idempotent. On error the ring is
// unchanged.
func (r *Ring) Merge(d Delta) (news Delta, err error) {
	if d.Genesis.ID() != r.genesis.ID() {
		return Delta{}, errGenesis
	}
	if err := r.validate(d); err != nil {
		return Delta{}, err
	}
	news = Delta{Genesis: r.genesis, Entries: r.mergeEntries(d.Entries), Tombs: map[Member]Member{}}
	for gone, successor := range d.Tombs {
		if r.remove(gone, successor) {
			news.Tombs[gone] = successor
		}
	}
	for _, id := range d.Settled {
		if r.settle(id) {
			news.Settled = append(news.Settled, id)
		}
	}
	return news, nil
}

func (r *Ring) validate(d Delta) error {
	for _, e := range d.Entries {
		if e.Start > e.Last || !r.span.has(e.Start) || !r.span.has(e.Last) || e.Version == 0 || e.Version > maxVersion {
			return fmt.Errorf("%w: %s to %s, version %d", errEntry, toAddr(e.Start), toAddr(e.Last), e.Version)
		}
		if !validMember(e.Owner) {
			return fmt.Errorf("%w: owner %s", errEntry, e.Owner)
		}
	}
	for gone, successor := range d.Tombs {
		if !validMember(gone) || !validMember(successor) || gone.Name == successor.Name {
			return fmt.Errorf("%w: successor %s of %s", errEntry, successor, gone)
		}
	}
	if len(r.entries)+len(d.Entries) > 2*maxEntries || len(r.tombs)+len(d.Tombs) > 2*maxTombs || len(d.Settled) > maxGeneses {
		return errors.New("the delta exceeds the size limits of a ring")
	}
	return nil
}

func validMember(m Member) bool {
	return !m.Name.IsZero() && m.Incarnation > 0 && m.Incarnation <= maxIncarnation
}

// mergeEntries merges entries and returns the new ones. It merges long lists in one pass, so a whole ring takes linear time.
func (r *Ring) mergeEntries(in []Entry) (news []Entry) {
	if len(in) <= 8 {
		for _, e := range in {
			if r.put(e) {
				news = append(news, e)
			}
		}
		return news
	}
	byStart := func(a, b Entry) int { return cmp.Compare(a.Start, b.Start) }
	if !slices.IsSortedFunc(in, byStart) {
		in = slices.Clone(in)
		slices.SortStableFunc(in, byStart)
	}
	out := make([]Entry, 0, max(len(r.entries), len(in)))
	old := r.entries
	for _, e := range in {
		for len(old) > 0 && old[0].Start <= e.Start {
			out, old = append(out, old[0]), old[1:]
		}
		switch last := len(out) - 1; {
		case last < 0 || out[last].Start != e.Start:
			out = append(out, e)
		case e.compare(out[last]) > 0:
			r.sum ^= out[last].hash()
			out[last] = e
		default:
			continue
		}
		r.sum ^= e.hash()
		news = append(news, e)
	}
	r.entries = append(out, old...)
	return news
}

// put stores e unless the ring has an equal or higher entry with the same start. It reports whether the ring changed.
func (r *Ring) put(e Entry) bool {
	i, found := r.find(e.Start)
	switch {
	case !found:
		r.entries = slices.Insert(r.entries, i, e)
	case e.compare(r.entries[i]) > 0:
		r.sum ^= r.entries[i].hash()
		r.entries[i] = e
	default:
		return false
	}
	r.sum ^= e.hash()
	return true
}

func (r *Ring) find(start uint32) (int, bool) {
	return slices.BinarySearchFunc(r.entries, start, func(e Entry, start uint32) int { return cmp.Compare(e.Start, start) })
}

// remove adds a tombstone for gone. Of several successors the lowest wins. It reports whether the ring changed.
func (r *Ring) remove(gone, successor Member) bool {
	old, there := r.tombs[gone]
	if there && successor.Compare(old) >= 0 {
		return false
	}
	if there {
		r.sum ^= tombHash(gone, old)
	}
	r.tombs[gone] = successor
	r.sum ^= tombHash(gone, successor)
	return true
}

// settle records that this ring replaced the genesis id, and reports whether that is new.
func (r *Ring) settle(id uint64) bool {
	i, found := slices.BinarySearch(r.settled, id)
	if found || id == r.genesis.ID() || id == 0 {
		return false
	}
	r.settled = slices.Insert(r.settled, i, id)
	r.sum ^= mix(id)
	return true
}

// Snapshot returns a copy of the whole ring.
func (r *Ring) Snapshot() Delta {
	return Delta{Genesis: r.genesis, Entries: slices.Clone(r.entries), Tombs: maps.Clone(r.tombs), Settled: slices.Clone(r.settled)}
}

// Removed reports whether m has a tombstone.
func (r *Ring) Removed(m Member) bool {
	_, there := r.tombs[m]
	return there
}

// Successor follows the tombstones from m to the member that now owns m's space. Peers that removed each other across a partition form a
// cycle. In that case the next incarnation of the cycle's lowest member owns everything.
func (r *Ring) Successor(m Member) Member {
	lowest, start := m, m
	for steps := 0; ; steps++ {
		next, there := r.tombs[m]
		if !there {
			return m
		}
		m = next
		if m == start { // completed the cycle
			return Member{lowest.Name, r.nextIncarnation(lowest.Name)}
		}
		if m.Compare(lowest) < 0 {
			lowest = m
		}
		if steps > len(r.tombs) { // start leads into a cycle but is not on it
			lowest, start, steps = m, m, 0
		}
	}
}

// nextIncarnation returns the first incarnation of peer n that has no tombstone.
func (r *Ring) nextIncarnation(n peer.Name) uint32 {
	m := Member{n, 1}
	for r.Removed(m) {
		m.Incarnation++
	}
	return m.Incarnation
}

func mix(x uint64) uint64 { // the finalizer of SplitMix64 (Steele, Lea, Flood 2014)
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

func nameBits(n peer.Name) uint64 {
	return uint64(n[0])<<40 | uint64(n[1])<<32 | uint64(n[2])<<24 | uint64(n[3])<<16 | uint64(n[4])<<8 | uint64(n[5])
}

func (m Member) hash() uint64 { return mix(nameBits(m.Name) ^ mix(uint64(m.Incarnation))) }

func (e Entry) hash() uint64 {
	return mix(mix(uint64(e.Start)<<32|uint64(e.Last)) ^ mix(uint64(e.Version)) ^ e.Owner.hash()<<1)
}

func tombHash(gone, successor Member) uint64 { return mix(gone.hash() ^ mix(successor.hash())<<1) }

// Segments returns the ring's parts in order, each with its current owner. If only part of the ring is known, the result has gaps.
func (r *Ring) Segments() []Segment {
	out := slices.Clone(r.entries)
	successors := map[Member]Member{} // saves following a chain of tombstones again
	for i, e := range out {
		out[i].Last = r.segment(i).last
		if !r.Removed(e.Owner) {
			continue
		}
		if _, known := successors[e.Owner]; !known {
			successors[e.Owner] = r.Successor(e.Owner)
		}
		out[i].Owner = successors[e.Owner]
	}
	return out
}

// spansOf returns the space of m, with adjacent segments merged.
func spansOf(segments []Segment, m Member) []span {
	var out []span
	for _, s := range segments {
		if s.Owner == m {
			out = extend(out, s.span(), 0)
		}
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
	e := Entry{Start: block.first, Last: block.last, Version: 1, Owner: to}
	if old := r.entries[first]; old.Start == block.first {
		e.Version = r.nextVersion(old)
	}
	changed := []Entry{e}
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
	s := r.entries[i].span()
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
