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

// Addresses holds distinct addresses of 4 and 16 bytes, concatenated.
type Addresses struct{ V4, V6 []byte }

// Of returns the addresses for a query of TypeA or TypeAAAA.
func (as *Addresses) Of(qtype uint16) []byte {
	switch qtype {
	case TypeA:
		return as.V4
	case TypeAAAA:
		return as.V6
	}
	return nil
}

func (as *Addresses) add(a netip.Addr) {
	if a.Is4() {
		as.V4 = append(as.V4, a.AsSlice()...)
	} else {
		as.V6 = append(as.V6, a.AsSlice()...)
	}
}

func (as *Addresses) has(a netip.Addr) bool {
	all, want := as.V6, a.AsSlice()
	if a.Is4() {
		all = as.V4
	}
	for b := range slices.Chunk(all, len(want)) {
		if slices.Equal(b, want) {
			return true
		}
	}
	return false
}

// Set holds the live entries of one name, including those that have it as a host name. It is immutable.
type Set struct {
	Addresses
	Fit     *Addresses // those that have no unfit holder; nil if all holders are fit
	Entries []Owned    // sorted by name, origin, owner ID and address
	name    string
}

// Name returns the set's canonical name.
func (s *Set) Name() string { return s.name }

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
	x.names.each(func(s *Set) {
		for _, o := range s.Entries {
			if strings.EqualFold(o.Name, s.name) {
				out = append(out, o)
			}
		}
	})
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
	if o.Dead {
		x.remove(o)
		name := Canonical(o.Name)
		list, _ := x.dead.get([]byte(name))
		x.dead.set(name, with(list, o))
		return
	}
	names := o.names() // these change in one step, so that no lookup misses a record that stays
	if !x.drop(o, names) {
		x.alive.Add(1)
	}
	for _, name := range names {
		x.suffixes.add(name)
		x.names.set(name, newSet(name, with(without(x.under(name), o), o)))
	}
	x.addresses.add(placed{o.Addr, o})
}

// remove deletes the entry of a record, whether live or dead.
func (x *Index) remove(o Owned) {
	if x.drop(o, nil) {
		x.addresses.remove(placed{o.Addr, o})
		x.alive.Add(-1)
	}
}

// drop deletes a record's tombstone, and takes its live entry from all names except keep. It reports whether there was a live entry.
func (x *Index) drop(o Owned, keep []string) bool {
	name := Canonical(o.Name)
	if list, ok := x.dead.get([]byte(name)); ok {
		change(&x.dead, name, without(list, o))
	}
	had := x.under(name)
	i, found := slices.BinarySearchFunc(had, o, compareOwned)
	if !found {
		return false
	}
	for _, name := range had[i].names() {
		if slices.Contains(keep, name) {
			continue
		}
		if left := without(x.under(name), o); len(left) > 0 {
			x.names.set(name, newSet(name, left))
		} else {
			x.names.remove(name)
			x.suffixes.remove(name)
		}
	}
	return true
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

func newSet(name string, list []Owned) *Set {
	s := &Set{Entries: list, name: name}
	health := make(map[netip.Addr]string, len(list))
	for _, o := range list {
		was, seen := health[o.Addr]
		if !seen {
			s.add(o.Addr)
		}
		if !seen || was == Away || was == "" && o.Health != Away { // a holder that is away may have passed its address on
			health[o.Addr] = o.Health
		}
		if o.Health != "" && s.Fit == nil {
			s.Fit = &Addresses{}
		}
	}
	for i := 0; s.Fit != nil && i < len(list); i++ {
		if a := list[i].Addr; health[a] == "" {
			s.Fit.add(a)
			health[a] = Away // add it once
		}
	}
	return s
}

// Unfit reports whether the name has the address a, but not among those of Fit.
func (s *Set) Unfit(a netip.Addr) bool { return s.Fit != nil && s.has(a) && !s.Fit.has(a) }
