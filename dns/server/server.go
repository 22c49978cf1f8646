package server

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/dns"
	"weave.example/weave/internal/util/fair"
	"weave.example/weave/internal/util/wait"
)

// Config configures a Server.
type Config struct {
	Index  *dns.Index
	Domain dns.Domain
	TTL    time.Duration // of the network's names, in whole seconds
	// Upstreams resolve names outside the domain. Nil disables forwarding.
	Upstreams *Upstreams
	// Serves reports whether to answer a client on a kernel socket that is not bound to a device. Nil allows all clients.
	Serves func(netip.Addr) bool
	// Visible reports whether a client may see the address a in answers for the network's names. Nil allows all.
	Visible func(client, a netip.Addr) bool
	// Displaced returns those of a name's addresses that give way to other holders, for a client that sees some addresses. It may be nil.
	// Behind a Front, the Client decides that.
	Displaced func(client netip.Addr, holders *dns.Set, sees func(netip.Addr) bool) []netip.Addr
	// Local reports whether an entry's holder is on this host; see dns.NearestPrefix. Nil means that none is.
	Local func(dns.Owned) bool
	// Forwards reports whether upstream servers may be asked for a client. For other clients their names do not exist. Nil allows all.
	Forwards func(client netip.Addr) bool
	// Networks returns the subnets of a client's networks, by their names in lower case. The client finds a name in one of them as
	// NAME.NETWORK. Nil means that no client has any.
	Networks func(client netip.Addr) map[string][]netip.Prefix
	// Known reports whether the Index is complete. Until then queries wait that would be denied. Nil means that it is.
	Known func() bool
	Log   *slog.Logger // nil disables logging
}

// Limits.
const (
	maxStreams   = 512 // TCP connections
	streamIdle   = 10 * time.Second
	maxAddresses = 4096 // per answer; a message cannot hold more
	readErrors   = 100 * time.Millisecond
)

// Server answers queries.
type Server struct {
	cfg      Config
	ttl      uint32 // seconds
	cache    cache
	limit    limiter
	waiting  waitSlots
	flights  flights
	streams  fair.Table
	counters counters
}

type counters struct {
	queries, failed, dropped, limited, foreign, cached, joined, refused atomic.Uint64
}

// Stats counts queries since the start.
type Stats struct {
	Queries   uint64 // well-formed queries
	Malformed uint64 // answered with an error
	Dropped   uint64 // not a query, or dropped under overload
	Limited   uint64 // from clients over their rate limit or not served
	Foreign   uint64 // of Queries, those for upstream servers
	Cached    uint64 // of Foreign, answered from the cache
	Joined    uint64 // of Foreign, answered by an identical query in progress
	Refused   uint64 // of Foreign; also counted as Limited or Dropped
}

// New returns a Server. It does nothing until Run is called.
func New(cfg Config) *Server {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	return &Server{cfg: cfg, ttl: uint32(cfg.TTL / time.Second), streams: fair.Table{Limit: maxStreams, Recycle: true}}
}

// Stats returns the counters. It reads subsets before their totals, so a subset never exceeds its total.
func (s *Server) Stats() Stats {
	c := &s.counters
	st := Stats{Cached: c.cached.Load(), Joined: c.joined.Load(), Refused: c.refused.Load()}
	st.Foreign = c.foreign.Load()
	st.Queries = c.queries.Load()
	st.Malformed, st.Dropped, st.Limited = c.failed.Load(), c.dropped.Load(), c.limited.Load()
	return st
}

// Run serves the sockets until ctx ends, and closes them.
func (s *Server) Run(ctx context.Context, packets []net.PacketConn, streams []net.Listener) error {
	g, ctx := errgroup.WithContext(ctx)
	closing := context.AfterFunc(ctx, func() { CloseAll(packets, streams) })
	defer closing()
	for _, c := range packets {
		g.Go(func() error { return s.servePackets(ctx, g, c) })
	}
	for _, l := range streams {
		g.Go(func() error { return s.serveStreams(ctx, g, l) })
	}
	g.Go(func() error { <-ctx.Done(); return nil })
	err := g.Wait()
	if ctx.Err() != nil && errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// worker holds one goroutine's buffers for answering queries.
type worker struct {
	s       *Server
	client  netip.Addr
	visible func(client, a netip.Addr) bool // replaces Config.Visible, unless it is nil
	sealed  bool                            // overrides Config.Forwards
	q       query
	out     []byte
	near    []byte // the addresses of nearest
	order   [maxAddresses]uint16

	fronted   bool                  // it works for a Front
	displaced []netip.Addr          // Config.Displaced, during resolve
	seesFunc  func(netip.Addr) bool // the method sees, allocated once
}

// respond answers one message in at most limit bytes. A limit of 0 means the client's UDP size. If forward is true, the answer is not
// known yet and the caller must call finish.
func (w *worker) respond(msg []byte, limit int) (out []byte, forward bool) {
	f, code := w.q.parse(msg)
	switch f {
	case fateDrop:
		w.s.counters.dropped.Add(1)
		return nil, false
	case fateFail:
		w.s.counters.failed.Add(1)
		w.out = w.q.fail(w.out, code)
		return w.out, false
	}
	w.s.counters.queries.Add(1)
	if w.q.qclass != classINET {
		w.out = w.q.fail(w.out, rcodeRefused)
		return w.out, false
	}
	if out, early := w.resolveOutsideDomain(limit); out != nil || early {
		return out, early
	}
	return w.resolve(limit)
}

// resolve is like respond for the parsed query, if resolveOutsideDomain has left it.
func (w *worker) resolve(limit int) (out []byte, forward bool) {
	cfg := &w.s.cfg
	name, wild := cfg.Index.Match(cfg.Domain, w.q.name, w.sees)
	if wild && !w.s.known() { // another host may have the name itself
		return nil, true
	}
	name, nearest := cfg.Index.CutNearest(cfg.Domain, name, w.sees)
	if nearest && bytes.IndexByte(name, '.') < 0 { // other records of nearest.LABEL stay public
		return w.answer(w.q.name, false, limit)
	}
	return w.answer(name, nearest, limit)
}

// answer is like respond for the parsed query, whose name stands for the given one, or for its nearest holders.
func (w *worker) answer(name []byte, nearest bool, limit int) (out []byte, forward bool) {
	cfg := &w.s.cfg
	if limit == 0 {
		limit = w.q.size
	}
	all := cfg.Index.Resolve(cfg.Domain, name, w.q.qtype)
	if pointer := w.pointer(name); pointer != "" {
		all = dns.Answer{Verdict: dns.Answered, Pointer: pointer}
	}
	w.displace(all.Holders)
	defer w.displace(nil)
	var a dns.Answer
	if nearest {
		a, nearest = w.nearest(all, w.q.qtype)
	}
	if !nearest {
		a = w.filter(all, w.q.qtype)
	}
	if a.Verdict == dns.Unknown && all.Verdict != dns.Unknown { // hidden from the client, but other addresses or names below it may exist
		if a.Verdict = dns.Nothing; !cfg.Index.Shows(cfg.Domain, string(name), w.sees) {
			a.Verdict = cfg.Index.Absent(cfg.Domain, name)
		}
	}
	switch {
	case a.Verdict == dns.Forward && !w.sealed && (w.visible != nil || cfg.Forwards == nil || cfg.Forwards(w.client)):
		return w.cached(limit)
	case a.Verdict == dns.Unknown && w.visible == nil && !w.s.known():
		return nil, true
	case a.Verdict == dns.Unknown || a.Verdict == dns.Forward:
		w.out = w.q.negative(w.out, rcodeNXDomain, w.s.cfg.Domain, w.s.ttl)
	case a.Verdict == dns.Nothing:
		w.out = w.q.negative(w.out, 0, w.s.cfg.Domain, w.s.ttl)
	case len(a.Addrs) > 0:
		w.out = w.q.addresses(w.out, a.Addrs, w.s.ttl, limit, w.shuffle(a.Addrs))
	default:
		w.out = w.s.rare(&w.q, w.out, a, limit)
	}
	return w.out, false
}

// pointer returns the answer to the parsed query if that is for the name of an address, or else "". name is as in answer.
func (w *worker) pointer(name []byte) string {
	if w.q.qtype != dns.TypePTR {
		return ""
	}
	a, ok := dns.ParseReverse(string(w.q.name))
	switch {
	case !ok:
		return ""
	case !bytes.Equal(name, w.q.name): // dns.Index.Meaning has chosen it
		return string(name)
	}
	return w.s.cfg.Index.Pointer(a, w.sees)
}

func (s *Server) known() bool { return s.cfg.Known == nil || s.cfg.Known() }

// finish returns the answer to a client's query for which respond had none.
func (s *Server) finish(ctx context.Context, client netip.Addr, msg []byte, limit int) []byte {
	w := &worker{s: s, client: client}
	q := &w.q
	q.parse(msg)
	var found []byte
	await(ctx, func() bool {
		var early bool
		found, early = w.resolveOutsideDomain(limit)
		return !early
	})
	if found != nil {
		return found
	}
	if s.cfg.Index.Resolve(s.cfg.Domain, q.name, q.qtype).Verdict == dns.Forward {
		return s.forward(ctx, msg, limit)
	}
	await(ctx, s.known)
	if out, forward := w.resolve(limit); !forward {
		return out
	}
	return q.fail(nil, rcodeServFail)
}

// refuse builds the response for a client that is not served.
func (w *worker) refuse(msg []byte) []byte {
	w.s.counters.limited.Add(1)
	if f, _ := w.q.parse(msg); f == fateDrop {
		return nil
	}
	w.out = w.q.fail(w.out, rcodeRefused)
	return w.out
}

// cached answers from the cache. It needs no wait slot, so slow upstream servers cannot delay cached answers.
func (w *worker) cached(limit int) (out []byte, forward bool) {
	w.s.counters.foreign.Add(1)
	now := time.Now()
	f := w.s.cache.get(w.q.key(), now)
	if f == nil {
		return nil, true
	}
	w.s.counters.cached.Add(1)
	w.out = w.s.relay(f, &w.q, w.out, now, limit)
	return w.out, false
}

// shuffle returns the indexes of the addresses in random order, because most clients use the first. It considers only the first
// maxAddresses.
func (w *worker) shuffle(addrs []byte) []uint16 {
	n := min(len(addrs)/addrLen(w.q.qtype), maxAddresses)
	for i := range n {
		j := rand.IntN(i + 1)
		w.order[i] = w.order[j]
		w.order[j] = uint16(i)
	}
	return w.order[:n]
}

// servePackets answers queries on one UDP socket.
func (s *Server) servePackets(ctx context.Context, g *errgroup.Group, c net.PacketConn) error {
	w := &worker{s: s, out: make([]byte, 0, maxMessage)}
	p := newPort(c)
	selective := s.cfg.Serves != nil && unbound(c)
	buf := make([]byte, capUDP)
	for {
		n, from, err := p.read(buf)
		if err != nil {
			if !s.recovers(ctx, "reading a query failed", err) { // usually an ICMP error for an earlier answer
				return nil
			}
			continue
		}
		if !s.limit.local(from.ip()) {
			s.counters.limited.Add(1)
			continue
		}
		if selective && !s.cfg.Serves(from.ip()) {
			p.write(w.refuse(buf[:n]), from)
			continue
		}
		w.client = from.ip()
		out, forward := w.respond(buf[:n], 0)
		if !forward {
			p.write(out, from)
			continue
		}
		if !s.admit(from.ip()) {
			p.write(w.q.fail(w.out, rcodeRefused), from)
			continue
		}
		msg, size, back := bytes.Clone(buf[:n]), w.q.size, from.keep()
		g.Go(func() error {
			defer s.waiting.give(back.ip())
			p.write(s.finish(ctx, back.ip(), msg, size), back)
			return nil
		})
	}
}

// admit applies the forwarding rate limit and reserves a wait slot, which the caller must release.
func (s *Server) admit(from netip.Addr) bool {
	if !s.limit.upstream(from) {
		s.counters.refused.Add(1)
		s.counters.limited.Add(1)
		return false
	}
	if !s.waiting.take(from) {
		s.counters.refused.Add(1)
		s.counters.dropped.Add(1)
		return false
	}
	return true
}

// recovers logs a socket's error and reports, after a short pause, whether the socket should be served further.
func (s *Server) recovers(ctx context.Context, what string, err error) bool {
	if ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
		return false
	}
	s.cfg.Log.Debug(what, "err", err)
	return wait.Sleep(ctx, readErrors)
}
