package keeper

import (
	"os"
	"sync"

	"weave.example/weave/dns/server"
	"weave.example/weave/runtime/netlink/queries"
)

// maxHeld limits the queries that are held back in one namespace. More are passed.
const maxHeld = 256

// A holder reads a namespace's queue while no daemon does.
type holder struct {
	files   []*os.File
	queue   *queries.Queue // nil if the files are no queue
	reading sync.WaitGroup
	held    []queries.Query
}

// hold starts to hold back the queries that may be for weave's names, and to pass all others. The holder owns the item's descriptors.
func hold(it Item) *holder {
	h := &holder{files: it.Files()}
	q, err := queries.New(h.files)
	if err != nil {
		return h
	}
	if it.Watched {
		q.Resume()
	}
	h.queue = q
	h.reading.Go(func() {
		for m, err := q.Read(); err == nil; m, err = q.Read() {
			if len(h.held) < maxHeld && server.MayClaim(m.Message, it.Suffixes) {
				h.held = append(h.held, m)
			} else {
				q.Pass(m)
			}
		}
	})
	return h
}

// stop stops reading, and gives each held query a verdict.
func (h *holder) stop(verdict func(*queries.Queue, queries.Query)) {
	if h.queue != nil {
		h.queue.Stop()
	}
	h.reading.Wait()
	for _, m := range h.held {
		verdict(h.queue, m)
	}
	h.held = nil
}

// putBack leaves the held queries to the next reader.
func (h *holder) putBack() { h.stop((*queries.Queue).PutBack) }

// close passes the queries that are still held, and closes the files.
func (h *holder) close() {
	h.stop((*queries.Queue).Pass)
	queries.Close(h.files)
}
