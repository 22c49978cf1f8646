package keeper

import (
	"os"
	"strings"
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

// read starts to hold back up to limit queries. Of the others it refuses those by TCP, answers those in the domain or pinned, and
// passes the rest.
func (h *holder) read(limit int) {
	q, err := queries.New(h.files)
	if err != nil {
		return
	}
	h.queue = q
	h.reading.Go(func() {
		for m, err := q.Read(); err == nil; m, err = q.Read() {
			switch {
			case len(h.held) < limit && (m.Stream || server.MayClaim(m.Message, h.Suffixes)):
				h.held = append(h.held, m)
			case h.Domain == "" || isForOtherWeave(m):
				q.Pass(m)
			case m.Stream: // its queries would show only after the handshake
				q.Refuse(m)
			default:
				if answer := h.answer(m); answer != nil {
					q.Answer(m, answer)
				} else {
					q.Pass(m)
				}
			}
		}
	})
}

// isForOtherWeave reports whether a query is for the server of another weave that runs in the namespace.
func isForOtherWeave(m queries.Query) bool {
	to := m.To.Addr()
	return to != runtime.ServiceAddress() && runtime.ServiceRange().Contains(to)
}

// answer returns the answer to a query for a pinned name or in the domain, and nil for any other. Without addresses it is NXDOMAIN, because
// after other errors resolvers wait or skip the rest of their search list. It has no SOA record, so that no cache keeps it (RFC 2308, section 5).
func (it Item) answer(m queries.Query) []byte {
	var query mdns.Msg
	if query.Unpack(m.Message) != nil || len(query.Question) != 1 {
		return nil
	}
	q := query.Question[0]
	addrs, pinned := it.Pinned[strings.TrimSuffix(strings.ToLower(q.Name), ".")]
	if !pinned && !mdns.IsSubDomain(it.Domain+".", q.Name) {
		return nil
	}
	reply := new(mdns.Msg).SetReply(&query)
	reply.RecursionAvailable = true
	if len(addrs) == 0 {
		reply.Rcode = mdns.RcodeNameError
	}
	header := mdns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: mdns.ClassINET}
	for _, a := range addrs {
		switch {
		case a.Is4() && q.Qtype == mdns.TypeA:
			reply.Answer = append(reply.Answer, &mdns.A{Hdr: header, A: a.AsSlice()})
		case a.Is6() && q.Qtype == mdns.TypeAAAA:
			reply.Answer = append(reply.Answer, &mdns.AAAA{Hdr: header, AAAA: a.AsSlice()})
		}
	}
	reply.Truncate(mdns.MinMsgSize)
	reply.Truncated = false   // a retry by TCP would be refused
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
