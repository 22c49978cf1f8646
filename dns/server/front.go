package server

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/dns"
)

const (
	// patience bounds the wait of a query whose answer is not known yet. It is less than the time after which resolvers ask again.
	patience     = 4 * time.Second
	patiencePoll = 5 * time.Millisecond
)

// Client is a container whose queries weave gets before its own servers do.
type Client interface {
	dns.Asker
	// Addr identifies it for the limits.
	Addr() netip.Addr
	// Suffixes returns the suffixes for which Means may hold.
	Suffixes() []string
	// Settled reports whether the results of Means are reliable yet for the name in a query.
	Settled(name string) bool
	// Uses reports whether a server is one that the client's resolver asks.
	Uses(server netip.Addr) bool
	// Denies reports whether a server answers a type of query for a container's name without records, rather than forwarding it.
	Denies(server netip.Addr, qtype uint16) bool
	// Served reports whether weave's server takes the place of a server that the client asks from an address.
	Served(from, server netip.Addr) bool
	// Forwards reports whether weave's server may ask upstream servers for it.
	Forwards() bool
}

// Front stands between a Client and its servers. It is not safe for concurrent use.
type Front struct {
	s    *Server
	c    Client
	addr netip.Addr
	w    *worker
}

// Front returns a Front for a client.
func (s *Server) Front(c Client) *Front { return &Front{s, c, c.Addr(), &worker{s: s, fronted: true}} }

// A Verdict says what becomes of a query.
type Verdict uint8

// Verdicts.
const (
	Pass    Verdict = iota // it goes to the server that it is for
	Answer                 // weave has answered it; no answer means that it is dropped
	Pending                // Finish must be called for it
)

// Query is a message from one of the client's addresses to a server.
type Query struct {
	From, Server netip.Addr
	Message      []byte
}

// Handle decides on a UDP query without blocking. The answer is valid until the next call.
func (f *Front) Handle(q Query) (answer []byte, v Verdict) { return f.handle(q, 0) }

func (f *Front) handle(q Query, limit int) (answer []byte, v Verdict) {
	if answer, v = f.decide(q, limit, true); v == Pending && !f.s.admit(f.addr) {
		return f.w.q.fail(f.w.out, rcodeRefused), Answer
	}
	return answer, v
}

// Finish completes a UDP query that is Pending, and may be called concurrently. The query is still Pending if ctx ends first.
func (f *Front) Finish(ctx context.Context, q Query) (answer []byte, v Verdict) {
	return (&Front{f.s, f.c, f.addr, &worker{s: f.s, fronted: true}}).finish(ctx, q, 0)
}

func (f *Front) finish(ctx context.Context, q Query, limit int) (answer []byte, v Verdict) {
	defer f.s.waiting.give(f.addr)
	f.w.q.parse(q.Message)
	await(ctx, func() bool { return !f.early() })
	if answer, v = f.decide(q, limit, false); v == Pending {
		answer, v = f.s.forward(ctx, q.Message, max(limit, f.w.q.size)), Answer
	}
	if ctx.Err() != nil {
		return nil, Pending
	}
	return answer, v
}

// await waits until done holds, ctx ends or patience is lost.
func await(ctx context.Context, done func() bool) {
	for until := time.Now().Add(patience); !done() && ctx.Err() == nil && time.Now().Before(until); {
		time.Sleep(patiencePoll)
	}
}

// early reports whether the verdict on the parsed query may change once this host knows more.
func (f *Front) early() bool {
	cfg, name := &f.s.cfg, string(f.w.q.name)
	settled := f.c.Settled(name)
	if settled && f.s.known() {
		return false
	}
	m := cfg.Index.Meaning(cfg.Domain, name, f.w.q.qtype, f.c)
	wild := strings.Contains(m.Name, dns.WildcardPrefix) // another host may have the name itself
	if m.Visible != nil && !wild && cfg.Index.Shows(cfg.Domain, m.Name, m.Visible) {
		return !settled
	}
	return dns.MayClaim(name, append(f.c.Suffixes(), string(cfg.Domain)))
}

// claim returns dns.Index.Meaning for the parsed query. Only the domain is claimed from a server that the client does not usually ask.
func (f *Front) claim(server netip.Addr, served bool) dns.Meaning {
	d, name, qtype := f.s.cfg.Domain, string(f.w.q.name), f.w.q.qtype
	if f.c.Denies(server, qtype) {
		qtype = dns.TypeA
	}
	m := f.s.cfg.Index.Meaning(d, name, qtype, f.c)
	if m.Visible != nil && (served || name == string(d) || d.Holds(name) || f.c.Uses(server)) {
		return m
	}
	return dns.Meaning{}
}

// decide answers a query in at most limit bytes, where 0 means the client's UDP size. Unless it is patient, Pending means that upstream
// servers must be asked.
func (f *Front) decide(q Query, limit int, patient bool) (answer []byte, v Verdict) {
	s, w := f.s, f.w
	served := f.c.Served(q.From, q.Server)
	w.visible, w.sealed = func(_, a netip.Addr) bool { return f.c.Sees(a) }, served && !f.c.Forwards()
	// A resolver that iterates does not ask for recursion, and means the top-level domain by a single label.
	if fate, _ := w.q.parse(q.Message); fate == fateAnswer && w.q.qclass == classINET && (w.q.recursive() || s.cfg.Domain.Holds(string(w.q.name))) {
		if patient && f.early() {
			return nil, Pending
		}
		if m := f.claim(q.Server, served); m.Visible != nil {
			if !s.limit.local(f.addr) {
				s.counters.limited.Add(1)
				return nil, Answer
			}
			s.counters.queries.Add(1)
			w.visible = func(_, a netip.Addr) bool { return m.Visible(a) }
			if answer, _ = w.answer([]byte(m.Name), m.Nearest, limit); answer != nil { // nil if the address has just lost its name
				return answer, Answer
			}
		}
	}
	if !served {
		s.counters.queries.Add(1)
		s.counters.foreign.Add(1)
		return nil, Pass
	}
	answer, forward := w.respond(q.Message, limit)
	if forward {
		return nil, Pending
	}
	return answer, Answer
}

// MayClaim reports whether dns.MayClaim holds for the name in a query.
func MayClaim(msg []byte, suffixes []string) bool {
	var q query
	fate, _ := q.parse(msg)
	return fate == fateAnswer && q.recursive() && dns.MayClaim(string(q.name), suffixes)
}

// ServeStream serves a client's connection to a server until one side or ctx ends. own is a connection to that server, or nil if there is
// none. ServeStream closes both. It copies the bytes of a connection that does not begin with a query.
func (s *Server) ServeStream(ctx context.Context, client Client, c, own net.Conn, server netip.Addr) {
	var copying sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer copying.Wait()
	context.AfterFunc(ctx, func() { _ = c.Close() })
	var framed atomic.Bool
	if own != nil {
		context.AfterFunc(ctx, func() { _ = own.Close() })
		copying.Go(func() {
			defer cancel()
			from := bufio.NewReader(own)
			if _, _ = from.Peek(1); !framed.Load() {
				_, _ = io.Copy(c, from)
			}
			for msg, err := readMessage(from); err == nil && writeFrame(c, msg) == nil; msg, err = readMessage(from) { // whole, between weave's answers
			}
		})
		if half, ok := own.(interface{ CloseWrite() error }); ok {
			defer func() { _ = half.CloseWrite() }()
		}
	}
	from := bufio.NewReader(c)
	if own != nil && !beginsWithQuery(c, from) {
		_, _ = io.Copy(own, from)
		return
	}
	framed.Store(true)
	for f := s.Front(client); ; {
		if own == nil { // otherwise that server ends an idle connection
			_ = c.SetReadDeadline(time.Now().Add(streamIdle))
		}
		msg, err := readMessage(from)
		if err != nil {
			return
		}
		q := Query{addrOf(c.RemoteAddr()), server, msg}
		answer, v := f.handle(q, maxMessage)
		if v == Pending {
			answer, v = f.finish(ctx, q, maxMessage)
		}
		to := c
		if v == Pass {
			to, answer = own, msg
		}
		if to == nil || answer == nil || writeFrame(to, answer) != nil {
			cancel()
			return
		}
	}
}

// beginsWithQuery reports whether the first bytes of a connection are the length and the header of a message with one question. r reads
// from c. A client of another protocol may send less and then wait, so beginsWithQuery decides at the first byte that rules a query out, and
// waits at most headerTimeout for the rest.
func beginsWithQuery(c net.Conn, r *bufio.Reader) bool {
	b, err := r.Peek(1)
	_ = c.SetReadDeadline(time.Now().Add(headerTimeout))
	defer c.SetReadDeadline(time.Time{})
	for err == nil && mayBeginQuery(b) {
		if len(b) == 2+headerLen {
			return true
		}
		b, err = r.Peek(len(b) + 1)
	}
	return false
}

const (
	headerTimeout = 3 * time.Second // allows for segments that are sent again
	maxFirstQuery = 8 << 10         // bytes; no printable character begins a smaller length
)

// mayBeginQuery reports whether b, which is not empty, can be the start of such a connection.
func mayBeginQuery(b []byte) bool {
	const questions = 2 + 4 // the offset of their number
	switch {
	case int(b[0])<<8 >= maxFirstQuery:
		return false
	case len(b) >= 2 && binary.BigEndian.Uint16(b) < headerLen:
		return false
	}
	return len(b) < questions+2 || binary.BigEndian.Uint16(b[questions:]) == 1
}
