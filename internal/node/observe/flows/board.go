package flows

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
)

// maxFlows is the number of flows that one watcher gets of all hosts.
const maxFlows = 16384

// A board merges the reports of all hosts for one watcher. It is safe for concurrent use.
type board struct {
	changed chan struct{}

	mu      sync.Mutex
	flows   *table
	shares  map[uint64][]share // by the flow's ID
	lastID  uint64
	unsent  map[uint64]*row // by ID; nil: the flow is gone
	sentIDs uint64          // the last ID at the last update
	notes   map[peer.Name]string
	waiting map[peer.Name]bool
}

// share is what one host has counted of a flow.
type share struct {
	host         peer.Name
	count, bytes uint64
}

func newBoard() *board {
	return &board{
		changed: make(chan struct{}, 1), flows: newTable(maxFlows), shares: map[uint64][]share{}, unsent: map[uint64]*row{},
		notes: map[peer.Name]string{}, waiting: map[peer.Name]bool{},
	}
}

// await records that a host's first answer is missing.
func (b *board) await(host peer.Name) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting[host] = true
}

// note records why a host's flows are missing, or with "" that they are not.
func (b *board) note(host peer.Name, text string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waiting[host] || b.notes[host] != text {
		queue.Wake(b.changed)
	}
	delete(b.waiting, host)
	if b.notes[host] = text; text == "" {
		delete(b.notes, host)
	}
}

// post adds a host's report. The first one of a call repeats the denials that earlier calls have reported.
func (b *board) post(host peer.Name, r report, first bool, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, f := range r.Flows {
		got := share{host, f.Count, f.Bytes}
		f.ID, f.Count, f.Bytes, f.LastSeen = 0, 0, 0, now.Add(-max(r.Now.Sub(f.LastSeen), 0))
		sum := b.flows.add(row{SeenFlow: f})
		if sum.ID == 0 {
			b.lastID++
			sum.ID = b.lastID
		}
		shares := b.shares[sum.ID]
		switch i := slices.IndexFunc(shares, func(s share) bool { return s.host == host }); {
		case i < 0:
			b.shares[sum.ID] = append(shares, got)
		case first:
			shares[i] = share{host, max(got.count, shares[i].count), max(got.bytes, shares[i].bytes)}
		default:
			got.count, got.bytes = got.count+shares[i].count, got.bytes+shares[i].bytes
			shares[i] = got
		}
		sum.Count, sum.Bytes, b.unsent[sum.ID] = max(sum.Count, got.count), max(sum.Bytes, got.bytes), sum
	}
	for _, client := range r.Sampled {
		b.flows.sample(client, now)
	}
	for _, gone := range b.flows.trim() {
		delete(b.shares, gone.ID)
		if b.unsent[gone.ID] = nil; gone.ID > b.sentIDs {
			delete(b.unsent, gone.ID)
		}
	}
	queue.Wake(b.changed)
}

// update returns the changes since the last call.
func (b *board) update() api.FlowsUpdate {
	b.mu.Lock()
	defer b.mu.Unlock()
	u := api.FlowsUpdate{Notes: slices.Sorted(maps.Values(b.notes)), Sampled: len(b.flows.sampled) > 0, Waiting: len(b.waiting)}
	for _, client := range slices.Sorted(maps.Keys(b.flows.sampled)) {
		u.Notes = append(u.Notes, fmt.Sprintf("the flows from %s are sampled, because it opens too many connections", client))
	}
	for id, f := range b.unsent {
		if f == nil {
			u.Gone = append(u.Gone, id)
		} else {
			u.Flows = append(u.Flows, f.SeenFlow)
		}
	}
	slices.SortFunc(u.Flows, func(a, b api.SeenFlow) int { return cmp.Or(a.LastSeen.Compare(b.LastSeen), cmp.Compare(a.ID, b.ID)) })
	b.unsent, b.sentIDs = map[uint64]*row{}, b.lastID
	return u
}
