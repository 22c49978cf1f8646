package server

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	mdns "github.com/miekg/dns"
)

// stagger is the delay before the next upstream server is asked in parallel.
const stagger = 300 * time.Millisecond

// resends are the times after which an unanswered UDP query is sent again, in case a packet was lost.
var resends = [...]time.Duration{time.Second, 3 * time.Second}

var errNoUpstream = errors.New("no other name server is known")

// forward answers a query from upstream servers, in at most limit bytes. It returns nil for a malformed query.
func (s *Server) forward(ctx context.Context, msg []byte, limit int) []byte {
	var q query
	if f, _ := q.parse(msg); f != fateAnswer {
		return nil // unreachable: the caller has already parsed msg
	}
	if a := s.inquire(ctx, &q); a != nil {
		return s.relay(a, &q, nil, time.Now(), limit)
	}
	return q.fail(nil, rcodeServFail)
}

// relay passes an upstream answer to a client. The upstream server does not know weave's names, so an NXDOMAIN that would deny some of them
// (RFC 8020) becomes an empty answer. An NXDOMAIN with answer records concerns the target of a CNAME and is kept.
func (s *Server) relay(f *upstreamAnswer, q *query, out []byte, now time.Time, limit int) []byte {
	denies := f.wire[3]&0x0f == rcodeNXDomain && binary.BigEndian.Uint16(f.wire[6:]) == 0
	if denies && s.cfg.Index.Contradicts(s.cfg.Domain, q.name, q.qtype) {
		return q.negative(out, 0, s.cfg.Domain, s.ttl)
	}
	return f.reply(q, out, now, limit)
}

// inquire returns the upstream answer to q, or nil if there is none. Concurrent identical questions share one upstream query.
func (s *Server) inquire(ctx context.Context, q *query) (a *upstreamAnswer) {
	k := q.key()
	fl, lead := s.flights.join(k)
	switch {
	case fl == nil:
		s.counters.dropped.Add(1)
		return nil
	case !lead:
		s.counters.joined.Add(1)
		return fl.wait(ctx)
	}
	defer func() { s.flights.finish(k, fl, a) }()
	if a = s.cache.get(k, time.Now()); a != nil { // another flight may have just finished
		return a
	}
	a, err := s.cfg.Upstreams.answer(ctx, q)
	if err != nil {
		s.cfg.Log.Debug("no answer from other name servers", "name", string(q.name), "err", err)
		return nil
	}
	s.cache.put(k, a)
	return a
}

func (u *Upstreams) answer(ctx context.Context, q *query) (*upstreamAnswer, error) {
	ask, err := q.message()
	if err != nil {
		return nil, err
	}
	m, err := u.ask(ctx, ask)
	if err != nil {
		return nil, err
	}
	return newUpstreamAnswer(m, ask.Question, time.Now())
}

// ask queries the upstream servers in order. It adds the next server after each stagger interval and after each failure. The first NOERROR
// or NXDOMAIN wins. A truncated answer is returned only if no server gives a complete one.
func (u *Upstreams) ask(ctx context.Context, q *mdns.Msg) (*mdns.Msg, error) {
	servers := u.Servers()
	if len(servers) == 0 {
		return nil, errNoUpstream
	}
	var asking sync.WaitGroup
	defer asking.Wait() // after cancel, which ends them
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		msg *mdns.Msg
		err error
	}
	results := make(chan result, len(servers)) // buffered so that late senders never block
	started := 0
	next := func() {
		if started < len(servers) {
			at := servers[started]
			started++
			asking.Go(func() {
				m, err := u.try(ctx, q, at)
				results <- result{m, err}
			})
		}
	}
	next()
	tick := time.NewTicker(stagger)
	defer tick.Stop()
	var part *mdns.Msg
	var errs error
	for failed := 0; failed < len(servers); {
		select {
		case <-tick.C:
			next()
		case r := <-results:
			if r.err == nil && !r.msg.Truncated {
				return r.msg, nil
			}
			if r.err == nil {
				part = r.msg
			}
			failed++
			errs = errors.Join(errs, r.err)
			next()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if part != nil {
		return part, nil
	}
	return nil, errs
}

// try queries one server. Any code other than NOERROR or NXDOMAIN is an error.
func (u *Upstreams) try(ctx context.Context, q *mdns.Msg, at netip.AddrPort) (*mdns.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(max(u.Fallback, 0), defaultFallback))
	defer cancel()
	m, err := exchange(ctx, q, at)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", at, err)
	}
	if !aboutName(m) {
		return nil, fmt.Errorf("%s: answers %s", at, mdns.RcodeToString[m.Rcode])
	}
	return m, nil
}

// aboutName reports whether m is a NOERROR or NXDOMAIN. Other codes say nothing about the name.
func aboutName(m *mdns.Msg) bool {
	return m.Rcode == mdns.RcodeSuccess || m.Rcode == mdns.RcodeNameError
}

// exchange queries one server over UDP, and again over TCP if the answer is truncated.
func exchange(ctx context.Context, q *mdns.Msg, at netip.AddrPort) (*mdns.Msg, error) {
	ask := q.Copy() // Pack modifies records
	ask.Id = mdns.Id()
	m, err := attempt(ctx, "udp", ask, at)
	if err == nil && (m.Rcode == mdns.RcodeFormatError || m.Rcode == mdns.RcodeNotImplemented) {
		ask.Extra = nil // the server may not support EDNS (RFC 6891, 7)
		m, err = attempt(ctx, "udp", ask, at)
	}
	if err == nil && m.Truncated {
		if whole, err := attempt(ctx, "tcp", ask, at); err == nil {
			return whole, nil
		}
	}
	return m, err
}

// attempt sends a query from a new port and returns the matching answer. It ignores other messages, which may be forged.
func attempt(ctx context.Context, network string, ask *mdns.Msg, at netip.AddrPort) (*mdns.Msg, error) {
	packed, err := ask.Pack()
	if err != nil {
		return nil, err
	}
	var d net.Dialer
	raw, err := d.DialContext(ctx, network, at.String())
	if err != nil {
		return nil, err
	}
	defer raw.Close()
	stop := context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	c := &mdns.Conn{Conn: raw, UDPSize: capUDP}
	if _, err := c.Write(packed); err != nil {
		return nil, err
	}
	if network == "udp" {
		for _, after := range resends {
			again := time.AfterFunc(after, func() { _, _ = raw.Write(packed) })
			defer again.Stop()
		}
	}
	for {
		m, err := c.ReadMsg()
		if err != nil && (m == nil || network == "tcp" || ctx.Err() != nil) {
			return nil, err
		}
		if err == nil && answers(m, ask) {
			return m, nil
		}
	}
}

// answers reports whether m is the answer to ask. Old servers omit the question from error responses.
func answers(m, ask *mdns.Msg) bool {
	if m.Id != ask.Id || !m.Response {
		return false
	}
	if len(m.Question) == 0 {
		return !aboutName(m)
	}
	return len(m.Question) == 1 && m.Question[0].Qtype == ask.Question[0].Qtype && strings.EqualFold(m.Question[0].Name, ask.Question[0].Name)
}

// maxFlights limits the concurrent upstream queries. Each takes one socket per upstream server.
const maxFlights = 1024

// flights tracks the upstream queries in progress, so that identical questions share one answer.
type flights struct {
	mu     sync.Mutex
	active map[question]*flight
}

// flight is an upstream query in progress.
type flight struct {
	done   chan struct{}   // closed when the query has succeeded or failed
	answer *upstreamAnswer // nil on failure; valid after done is closed
}

// join returns the flight for a question, or nil if there are too many. If lead is true, the flight is new, and the caller must perform the
// query and call finish.
func (f *flights) join(k question) (fl *flight, lead bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if fl = f.active[k]; fl != nil {
		return fl, false
	}
	if len(f.active) >= maxFlights {
		return nil, false
	}
	if f.active == nil {
		f.active = map[question]*flight{}
	}
	fl = &flight{done: make(chan struct{})}
	f.active[k] = fl
	return fl, true
}

// finish publishes the answer and wakes the waiters.
func (f *flights) finish(k question, fl *flight, a *upstreamAnswer) {
	f.mu.Lock()
	delete(f.active, k)
	f.mu.Unlock()
	fl.answer = a
	close(fl.done)
}

// wait returns the answer, or nil if the query fails or ctx ends.
func (fl *flight) wait(ctx context.Context) *upstreamAnswer {
	select {
	case <-fl.done:
		return fl.answer
	case <-ctx.Done():
		return nil
	}
}
