package fair

import (
	"net"
	"slices"
	"sync"
)

// A Table holds the connections of one server. Its fields must not change after the first use.
type Table struct {
	Limit int
	// Recycle lets a new connection replace an old one even if that makes the shares no more equal. It suits servers whose clients need a
	// connection only for a moment. Without it such a connection is refused.
	Recycle bool

	mu      sync.Mutex
	entries []*entry // oldest first
	evicted int      // number of such entries
}

type entry struct {
	conn    net.Conn
	source  source
	known   bool // source is set; it is not needed while there is room
	evicted bool // Add has returned it, and its server has not finished with it
}

// Add adds a connection, and returns one that the caller must close, or nil. It returns c itself to refuse it. Otherwise the caller must
// call Remove when it has finished with c, even if c is evicted.
func (t *Table) Add(c net.Conn) (excess net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fresh := &entry{conn: c}
	if len(t.entries)-t.evicted >= t.Limit {
		old := t.yielding(fresh)
		if old == nil {
			return c
		}
		old.evicted, excess = true, old.conn
		t.evicted++
	}
	t.entries = append(t.entries, fresh)
	return excess
}

// yielding returns the entry that must make room for a new one, or nil.
func (t *Table) yielding(fresh *entry) *entry {
	held, most := map[source]int{}, 0
	for _, e := range t.entries {
		if !e.evicted {
			held[e.from()]++
			most = max(most, held[e.source])
		}
	}
	own := held[fresh.from()]
	// Evicted connections may still cause work, so their number has a limit too.
	if own+1 >= most && (!t.Recycle || t.evicted >= t.Limit) {
		return nil
	}
	return t.entries[slices.IndexFunc(t.entries, func(e *entry) bool {
		return !e.evicted && held[e.source] == most && (own < most || e.source == fresh.source)
	})]
}

func (e *entry) from() source {
	if !e.known {
		e.source, e.known = sourceOf(e.conn), true
	}
	return e.source
}

// Remove removes a connection, if the table has it.
func (t *Table) Remove(c net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if i := slices.IndexFunc(t.entries, func(e *entry) bool { return e.conn == c }); i >= 0 {
		if t.entries[i].evicted {
			t.evicted--
		}
		t.entries = slices.Delete(t.entries, i, i+1)
	}
}
