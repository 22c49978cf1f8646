package peer

import "slices"

// Topology holds the newest record of each peer. It is a CRDT whose merge keeps, for each name, the greater record in the order of
// Signed.Compare. The zero value is empty and ready for use.
type Topology struct {
	records map[Name]*entry
	bytes   int // approximate memory size of the records
	walked  uint32
	reached int // number of peers that the last walk found
}

// entry is a stored record. The record may be shared with other Topologies; the mark is not.
type entry struct {
	*Signed
	mark uint32 // the last walk that found it
}

// put stores a verified record if it is newer than the one held, and reports whether it was. The record must not be modified afterwards.
func (t *Topology) put(s *Signed) bool {
	if t.records == nil {
		t.records = make(map[Name]*entry)
	}
	held := t.records[s.Record.Name]
	switch {
	case held == nil:
		t.records[s.Record.Name] = &entry{Signed: s}
	case s.Compare(held.Signed) <= 0:
		return false
	default:
		t.bytes -= held.weight()
		held.Signed = s
	}
	t.bytes += s.weight()
	return true
}

// weight returns the approximate memory size of a record in bytes.
func (s *Signed) weight() int { return len(s.bytes) + 20*s.Record.Links.Len() + 512 }

// Snapshot returns all records, sorted by name.
func (t *Topology) Snapshot() []Signed {
	out := make([]Signed, 0, len(t.records))
	for _, n := range sortedNames(t.records) {
		out = append(out, *t.records[n].Signed)
	}
	return out
}

// get returns the record held for a name, or nil.
func (t *Topology) get(n Name) *Signed {
	if e := t.records[n]; e != nil {
		return e.Signed
	}
	return nil
}

// Len returns the number of records held.
func (t *Topology) Len() int { return len(t.records) }

func (t *Topology) drop(n Name) {
	if s := t.records[n]; s != nil {
		t.bytes -= s.weight()
		delete(t.records, n)
	}
}

// walk marks the peers that are reachable from the roots over the links in the visited records; reaches returns the result. No record links
// to a dead peer, so its own old record does not keep it reachable.
func (t *Topology) walk(roots []Name) {
	t.walked++
	queue := make([]*entry, 0, RoundCapacity(len(t.records)))
	visit := func(n Name) {
		if e := t.records[n]; e != nil && e.mark != t.walked {
			e.mark = t.walked
			queue = append(queue, e)
		}
	}
	for _, n := range roots {
		visit(n)
	}
	for at := 0; at < len(queue); at++ {
		for _, l := range queue[at].Record.Links.rows {
			visit(l.peer)
		}
	}
	t.reached = len(queue)
}

// reaches reports whether the last walk found a peer.
func (t *Topology) reaches(n Name) bool {
	e := t.records[n]
	return e != nil && e.found(t)
}

func (e *entry) found(t *Topology) bool { return e.mark == t.walked && t.walked > 0 }

// linked reports whether the records of a and b list each other.
func (t *Topology) linked(a, b Name) bool {
	x, y := t.records[a], t.records[b]
	return x != nil && y != nil && x.Record.names(b) && y.Record.names(a)
}

// names reports whether the record lists a link to n.
func (r *Record) names(n Name) bool {
	return slices.ContainsFunc(r.Links.rows, func(l linkRow) bool { return l.peer == n })
}

func sortedNames[V any](m map[Name]V) []Name {
	out := make([]Name, 0, RoundCapacity(len(m)))
	for n := range m {
		out = append(out, n)
	}
	slices.SortFunc(out, Name.Compare)
	return out
}
