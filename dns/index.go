package dns

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"weave.example/weave/peer"
)

// Entry is the latest version of a record.
type Entry struct {
	*Record
	Version uint64
	Dead    bool      // removed
	Died    time.Time // local time at which the removal was seen
}

// Owned is an entry with its origin.
type Owned struct {
	Origin peer.Name
	*Entry // immutable
}

// Set holds the live entries of one name. It is immutable.
type Set struct {
	V4, V6  []byte  // distinct addresses of 4 and 16 bytes, concatenated
	Entries []Owned // sorted by origin, owner ID and address
}

// Index holds all entries by name and by address. Only the Core writes it. Its exported methods are safe for concurrent use.
type Index struct {
	names     table[*Set]
	dead      table[[]Owned] // by name
	addresses *tree[placed]  // live entries
	suffixes  *tree[string]  // the keys of names, ordered by suffix
	alive     atomic.Int64
}

// placed is an entry keyed by its address. With a nil Entry it sorts before all entries of that address.
type placed struct {
	addr netip.Addr
	Owned
}

func comparePlaced(a, b placed) int {
	switch c := a.addr.Compare(b.addr); {
	case c != 0 || a.Entry == b.Entry:
		return c
	case a.Entry == nil:
		return -1
	case b.Entry == nil:
		return 1
	}
	return compareOwned(a.Owned, b.Owned)
}

// compareEnds orders names by their last bytes first, so that those with one suffix are adjacent.
func compareEnds(a, b string) int {
	for i, j := len(a)-1, len(b)-1; i >= 0 && j >= 0; i, j = i-1, j-1 {
		if a[i] != b[j] {
			return cmp.Compare(a[i], b[j])
		}
	}
	return cmp.Compare(len(a), len(b))
}

func newIndex(seed uint64) *Index {
	x := &Index{addresses: newTree(comparePlaced), suffixes: newTree(compareEnds)}
	x.names.seed, x.dead.seed = seed, seed
	return x
}

// Len returns the number of live entries.
func (x *Index) Len() int { return int(x.alive.Load()) }

// Name returns the entries of a canonical name, or nil if it has none.
func (x *Index) Name(name []byte) *Set {
	s, _ := x.names.get(name)
	return s
}

// Pointer returns the name of an address for a PTR query. If there are several, it returns the first in the order of At.
func (x *Index) Pointer(a netip.Addr) (name string, ok bool) {
	for o := range x.At(a) {
		return o.Name, true
	}
	return "", false
}

// At yields the live entries of an address, sorted by name, origin and owner ID.
func (x *Index) At(a netip.Addr) iter.Seq[Owned] {
	return func(yield func(Owned) bool) {
		x.addresses.ascend(placed{addr: a}, func(p placed) bool { return p.addr == a && yield(p.Owned) })
	}
}

// anyIn reports whether any address in the subnet has a name.
func (x *Index) anyIn(subnet netip.Prefix) bool {
	p, ok := x.addresses.first(placed{addr: subnet.Addr()})
	return ok && subnet.Contains(p.addr)
}

// anyBelow reports whether any name is a subdomain of the given canonical name.
func (x *Index) anyBelow(name []byte) bool {
	suffix := "." + string(name)
	next, ok := x.suffixes.first(suffix)
	return ok && strings.HasSuffix(next, suffix)
}

// Entries returns all entries, including tombstones, sorted by name.
func (x *Index) Entries() []Owned {
	out := make([]Owned, 0, x.Len())
	x.names.each(func(s *Set) { out = append(out, s.Entries...) })
	x.dead.each(func(s []Owned) { out = append(out, s...) })
	slices.SortFunc(out, compareOwned)
	return out
}

func compareOwned(a, b Owned) int {
	if c := strings.Compare(Canonical(a.Name), Canonical(b.Name)); c != 0 {
		return c
	}
	if c := a.Origin.Compare(b.Origin); c != 0 {
		return c
	}
	if c := strings.Compare(a.OwnerID, b.OwnerID); c != 0 {
		return c
	}
	return a.Addr.Compare(b.Addr)
}

// under returns the live entries of a canonical name.
func (x *Index) under(name string) []Owned {
	if s := x.Name([]byte(name)); s != nil {
		return s.Entries
	}
	return nil
}

// add inserts an entry and replaces any earlier entry of the same record.
func (x *Index) add(o Owned) {
	x.remove(o)
	name := Canonical(o.Name)
	if o.Dead {
		list, _ := x.dead.get([]byte(name))
		x.dead.set(name, with(list, o))
		return
	}
	x.suffixes.add(name)
	x.names.set(name, newSet(with(x.under(name), o)))
	x.addresses.add(placed{o.Addr, o})
	x.alive.Add(1)
}

// remove deletes the entry of a record, whether live or dead.
func (x *Index) remove(o Owned) {
	name := Canonical(o.Name)
	if list, ok := x.dead.get([]byte(name)); ok {
		change(&x.dead, name, without(list, o))
	}
	had := x.under(name)
	left := without(had, o)
	if len(left) == len(had) {
		return
	}
	if len(left) > 0 {
		x.names.set(name, newSet(left))
	} else {
		x.names.remove(name)
		x.suffixes.remove(name)
	}
	x.addresses.remove(placed{o.Addr, o})
	x.alive.Add(-1)
}

// forget deletes a tombstone, unless a later entry has replaced it.
func (x *Index) forget(o Owned) {
	if list, _ := x.dead.get([]byte(Canonical(o.Name))); slices.Contains(list, o) {
		x.remove(o)
	}
}

// change stores left under key, or deletes the key if left is empty.
func change(t *table[[]Owned], key string, left []Owned) {
	if len(left) > 0 {
		t.set(key, left)
	} else {
		t.remove(key)
	}
}

func with(list []Owned, o Owned) []Owned {
	i, _ := slices.BinarySearchFunc(list, o, compareOwned)
	out := make([]Owned, 0, len(list)+1)
	return append(append(append(out, list[:i]...), o), list[i:]...)
}

func without(list []Owned, o Owned) []Owned {
	i, found := slices.BinarySearchFunc(list, o, compareOwned)
	if !found {
		return list
	}
	return slices.Concat(list[:i], list[i+1:])
}

func newSet(list []Owned) *Set {
	s := &Set{Entries: list}
	var seen map[netip.Addr]bool
	if len(list) > 1 {
		seen = make(map[netip.Addr]bool, len(list))
	}
	for _, o := range list {
		switch {
		case seen[o.Addr]:
			continue
		case o.Addr.Is4():
			s.V4 = append(s.V4, o.Addr.AsSlice()...)
		default:
			s.V6 = append(s.V6, o.Addr.AsSlice()...)
		}
		if seen != nil {
			seen[o.Addr] = true
		}
	}
	return s
}
