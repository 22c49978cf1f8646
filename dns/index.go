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

// Entry is a record as its origin last changed it.
type Entry struct {
	*Record
	Version uint64
	Dead    bool      // removed
	Died    time.Time // when we learnt of that, by our clock
}

// Owned is an entry with its origin.
type Owned struct {
	Origin peer.Name
	*Entry // never written again
}

// Set is everything under one name, living entries only. It never changes.
type Set struct {
	V4, V6  []byte  // addresses, 4 and 16 bytes each, none twice
	Entries []Owned // in the order of origin, ident, address
}

// Index is all entries by name and address. The Core writes it; all other
// methods may be called by anybody at any time.
type Index struct {
	names     table[*Set]
	dead      table[[]Owned] // by name
	addresses *tree[placed]  // living entries
	suffixes  *tree[string]  // the keys of names, by their ends
	alive     atomic.Int64
}

// placed is an entry under its address. Without an entry it sorts first there.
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

// Len is how many entries are alive.
func (x *Index) Len() int { return int(x.alive.Load()) }

// Name finds a canonical name; nil if there is none.
func (x *Index) Name(name []byte) *Set {
	s, _ := x.names.get(name)
	return s
}

// Pointer is the name that an address stands for: the first of several in the
// order of name, origin, ident.
func (x *Index) Pointer(a netip.Addr) (name string, ok bool) {
	for o := range x.At(a) {
		return o.Name, true
	}
	return "", false
}

// At yields the living entries of an address in the order of name, origin, ident.
func (x *Index) At(a netip.Addr) iter.Seq[Owned] {
	return func(yield func(Owned) bool) {
		x.addresses.ascend(placed{addr: a}, func(p placed) bool { return p.addr == a && yield(p.Owned) })
	}
}

// anyIn reports whether an address of a subnet has a name.
func (x *Index) anyIn(subnet netip.Prefix) bool {
	p, ok := x.addresses.first(placed{addr: subnet.Addr()})
	return ok && subnet.Contains(p.addr)
}

// anyBelow reports whether there is a name below a canonical one.
func (x *Index) anyBelow(name []byte) bool {
	suffix := "." + string(name)
	next, ok := x.suffixes.first(suffix)
	return ok && strings.HasSuffix(next, suffix)
}

// Entries lists everything, dead entries as well, by name.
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
	if c := strings.Compare(a.Ident, b.Ident); c != 0 {
		return c
	}
	return a.Addr.Compare(b.Addr)
}

// under is everything under a canonical name.
func (x *Index) under(name string) []Owned {
	if s := x.Name([]byte(name)); s != nil {
		return s.Entries
	}
	return nil
}

// add shows an entry, in place of an earlier one of the same record.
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

// remove takes away what there is of a record, dead or alive.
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

// forget takes a dead entry away, unless something came after it.
func (x *Index) forget(o Owned) {
	if list, _ := x.dead.get([]byte(Canonical(o.Name))); slices.Contains(list, o) {
		x.remove(o)
	}
}

// change has a key stand for what is left under it.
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
