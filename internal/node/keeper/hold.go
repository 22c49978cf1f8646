package keeper

import (
	"os"
	"sync"

	mdns "github.com/miekg/dns"

	"weave.example/weave/dns/server"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/queries"
)

// maxHeld limits the queries that are held back in one namespace.
const maxHeld = 256

// A holder reads a namespace's queue while no daemon does.
type holder struct {
	Item                   // without descriptors once it is closed
	files   []*os.File     // own the descriptors
	queue   *queries.Queue // nil if the files are no queue
	reading sync.WaitGroup
	held    []queries.Query
}

// hold starts to hold back the queries that may be for weave's names. The holder owns the item's descriptors.
func hold(it Item) *holder {
	h := &holder{Item: it, files: it.Files()}
	h.read(maxHeld)
	return h
}

// read starts to hold back up to limit queries. Of the others it denies those in the domain, and passes the rest.
func (h *holder) read(limit int) {
	q, err := queries.New(h.files)
	if err != nil {
		return
	}
	if h.Watched {
		q.Resume()
	}
	h.queue = q
	h.reading.Go(func() {
		for m, err := q.Read(); err == nil; m, err = q.Read() {
			if len(h.held) < limit && server.MayClaim(m.Message, h.Suffixes) {
				h.held = append(h.held, m)
			} else if answer := denial(m, h.Domain); answer != nil {
				q.Answer(m, answer)
			} else {
				q.Pass(m)
			}
		}
	})
}

// denial returns the answer to a query in a domain, and nil for any other. The answer is NXDOMAIN, because after other errors resolvers wait
// or skip the rest of their search list. It has no SOA record, so that no cache keeps it (RFC 2308, section 5).
func denial(m queries.Query, domain string) []byte {
	if to := m.To.Addr(); to != runtime.ServiceAddress() && runtime.ServiceRange().Contains(to) { // another weave runs in the namespace
		return nil
	}
	var query mdns.Msg
	if domain == "" || query.Unpack(m.Message) != nil || len(query.Question) != 1 || !mdns.IsSubDomain(domain+".", query.Question[0].Name) {
		return nil
	}
	reply := new(mdns.Msg).SetRcode(&query, mdns.RcodeNameError)
	reply.RecursionAvailable = true
	answer, _ := reply.Pack() // its question has been unpacked
	return answer
}

// deny stops holding queries back, including those that wait.
func (h *holder) deny() {
	h.putBack()
	h.read(0)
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

// close passes the queries that are still held, and closes the files. It may be called again.
func (h *holder) close() {
	h.stop((*queries.Queue).Pass)
	queries.Close(h.files)
	h.FDs = nil
}
