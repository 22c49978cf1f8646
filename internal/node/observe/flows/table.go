package flows

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/tally"
)

// maxSampled is the number of sampled clients that a table names.
const maxSampled = 8

// key identifies a flow. A new owner of an address, or another rule, begins a new flow.
type key struct {
	network, proto, rule string
	from, to             endKey
	port                 uint16
	verdict              api.FlowVerdict
}

type endKey struct {
	addr       netip.Addr
	name, peer string // not the ID, which changes while Docker starts a container
}

func keyOf(f *api.SeenFlow) key {
	end := func(e *api.FlowEnd) endKey { return endKey{e.Address, e.Name, e.Peer} }
	return key{f.Network, f.Proto, f.Rule, end(&f.From), end(&f.To), f.Port, f.Verdict}
}

// row is a flow in a table.
type row struct {
	api.SeenFlow
	counted  tally.Key        // in a Recorder
	from, to *filter.Endpoint // in a Recorder: the owners of the addresses, or nil
	since    time.Time        // in a Recorder: the first LastSeen after the latest pause of more than maxPause
	draft    bool             // in a Recorder: as in ruling
	retrial  retrial          // in a Recorder's denials
}

// table holds a bounded number of flows. It is not safe for concurrent use.
type table struct {
	limit   int
	rows    map[key]*row
	sampled map[string]time.Time // when flows of a client were last left out, by its name
}

func newTable(limit int) *table {
	return &table{limit: limit, rows: map[key]*row{}, sampled: map[string]time.Time{}}
}

// add adds a row's counts to its flow, and returns the sum. The caller must call trim after its last row.
func (t *table) add(r row) *row {
	k := keyOf(&r.SeenFlow)
	r.since = r.LastSeen
	if had := t.rows[k]; had != nil {
		if r.LastSeen.Sub(had.LastSeen) <= maxPause {
			r.since = had.since
		}
		r.ID, r.Count, r.Bytes = had.ID, r.Count+had.Count, r.Bytes+had.Bytes
		if had.LastSeen.After(r.LastSeen) {
			r.LastSeen = had.LastSeen
		}
	}
	t.rows[k] = &r
	return &r
}

// sample records that flows of a client were left out.
func (t *table) sample(client string, at time.Time) {
	if last, known := t.sampled[client]; at.After(last) && (known || len(t.sampled) < maxSampled) {
		t.sampled[client] = at
	}
}

// trim removes the rows beyond the limit and returns them. These are the oldest of the clients that have the most.
func (t *table) trim() []*row {
	if len(t.rows) <= t.limit {
		return nil
	}
	all := slices.SortedFunc(maps.Values(t.rows), func(a, b *row) int { return b.LastSeen.Compare(a.LastSeen) })
	rank, rows := make(map[*row]int, len(all)), map[netip.Addr]int{}
	for _, r := range all {
		rows[r.From.Address]++
		rank[r] = rows[r.From.Address]
	}
	slices.SortStableFunc(all, func(a, b *row) int { return rank[a] - rank[b] })
	for _, r := range all[t.limit:] {
		delete(t.rows, keyOf(&r.SeenFlow))
		t.sample(r.From.String(), r.LastSeen)
	}
	return all[t.limit:]
}

// expire removes what was last seen before a time.
func (t *table) expire(before time.Time) {
	maps.DeleteFunc(t.rows, func(_ key, r *row) bool { return r.LastSeen.Before(before) })
	maps.DeleteFunc(t.sampled, func(_ string, at time.Time) bool { return at.Before(before) })
}
