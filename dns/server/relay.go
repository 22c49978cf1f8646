package server

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"
)

const (
	// relayTimeout bounds the wait for a client's own server. It exceeds the time after which resolvers give up.
	relayTimeout = 15 * time.Second
	// relayDrain is how long pending queries may still take once a relay ends.
	relayDrain = time.Second
)

// Relay describes one client, and the name server that it asks. RunRelay stands between the two.
type Relay struct {
	// Client identifies the client for the limits. An open connection counts as a pending query.
	Client netip.Addr
	// Visible reports whether the client may see an address of the network.
	Visible func(a netip.Addr) bool
	// Yields reports whether the client's own server keeps a single-label name that the network has too. Nil yields none.
	Yields func(name string) bool
	// Dial connects to the client's own server. network is "udp" or "tcp".
	Dial func(ctx context.Context, network string) (net.Conn, error)
}

// relayed is a Relay at work.
type relayed struct {
	Relay
	*Server
	tasks sync.WaitGroup
}

// RunRelay serves a client's sockets until ctx ends, and closes them. It answers the queries for which dns.Index.Claims holds. All other
// messages go to the client's own server, and its answers go back, unchanged and without the cache.
func (s *Server) RunRelay(ctx context.Context, r Relay, packets net.PacketConn, streams net.Listener) {
	x := &relayed{Relay: r, Server: s}
	pending, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	x.tasks.Go(func() { x.servePackets(ctx, pending, newPort(packets)) })
	x.tasks.Go(func() { x.serveStreams(ctx, pending, streams) })
	<-ctx.Done()
	_ = packets.SetReadDeadline(time.Unix(1, 0)) // pending answers still need the socket
	_ = streams.Close()
	defer time.AfterFunc(relayDrain, abort).Stop()
	x.tasks.Wait()
	_ = packets.Close()
}

func (x *relayed) worker() *worker {
	return &worker{s: x.Server, visible: func(_, a netip.Addr) bool { return x.Visible(a) }}
}

// answer returns weave's answer to msg in at most limit bytes, or nil if the message is for the client's own server.
func (x *relayed) answer(w *worker, msg []byte, limit int) []byte {
	q, cfg := &w.q, &x.cfg
	if f, _ := q.parse(msg); f == fateAnswer && q.qclass == classINET && cfg.Index.Claims(cfg.Domain, q.name, q.qtype, x.Visible) {
		if short := bytes.IndexByte(q.name, '.') < 0; !short || x.Yields == nil || !x.Yields(string(q.name)) {
			out, _ := w.respond(msg, limit) // nil if the name has just gone
			return out
		}
	}
	x.counters.queries.Add(1)
	x.counters.foreign.Add(1)
	return nil
}

func (x *relayed) servePackets(ctx, pending context.Context, p *port) {
	w := x.worker()
	buf := make([]byte, capUDP)
	for {
		n, from, err := p.read(buf)
		if err != nil {
			if !x.recovers(ctx, "reading a query failed", err) {
				return
			}
			continue
		}
		if !x.limit.local(x.Client) {
			x.counters.limited.Add(1)
			continue
		}
		if f, _ := w.q.parse(buf[:n]); f == fateDrop {
			x.counters.dropped.Add(1)
			continue
		}
		if out := x.answer(w, buf[:n], 0); out != nil {
			p.write(out, from)
			continue
		}
		if !x.waiting.take(x.Client) {
			x.counters.refused.Add(1)
			x.counters.dropped.Add(1)
			p.write(w.q.fail(w.out, rcodeRefused), from)
			continue
		}
		msg, back := bytes.Clone(buf[:n]), from.keep()
		x.tasks.Go(func() {
			defer x.waiting.give(x.Client)
			p.write(x.passPacket(pending, msg), back)
		})
	}
}

// passPacket sends a query to the client's own server and returns the answer. It returns nil if that server stays silent, and SERVFAIL if it
// cannot be reached, so that the client turns to its next server as soon as it would without weave.
func (x *relayed) passPacket(ctx context.Context, msg []byte) []byte {
	var q query
	q.parse(msg)
	c, err := x.Dial(ctx, "udp")
	if err != nil {
		return q.fail(nil, rcodeServFail)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(relayTimeout))
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })()
	size := capUDP
	if q.size == capUDP { // the client may have offered more
		size = maxMessage
	}
	buf := make([]byte, size)
	for _, err = c.Write(msg); err == nil; {
		var n int
		if n, err = c.Read(buf); err == nil && n >= headerLen && bytes.Equal(buf[:2], msg[:2]) {
			return buf[:n]
		}
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	return q.fail(nil, rcodeServFail)
}

func (x *relayed) serveStreams(ctx, pending context.Context, l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			if !x.recovers(ctx, "accepting a connection failed", err) {
				return
			}
			continue
		}
		if !x.waiting.take(x.Client) {
			x.counters.dropped.Add(1)
			_ = c.Close()
			continue
		}
		x.tasks.Go(func() {
			defer x.waiting.give(x.Client)
			x.serveStream(pending, c)
		})
	}
}

// serveStream serves one connection. It opens one connection to the client's own server when it needs it, and copies every message from
// there: a zone transfer has many.
func (x *relayed) serveStream(ctx context.Context, c net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = c.Close() })
	var copying sync.WaitGroup
	defer copying.Wait()
	var own net.Conn
	for w := x.worker(); ; {
		msg, err := readFrame(c)
		if err != nil || !x.limit.local(x.Client) {
			if half, ok := own.(interface{ CloseWrite() error }); ok && err == io.EOF {
				_ = half.CloseWrite()
			}
			return
		}
		if out := x.answer(w, msg, maxMessage); out != nil {
			if writeFrame(c, out) != nil {
				return
			}
			continue
		}
		if own == nil {
			limited, stop := context.WithTimeout(ctx, relayTimeout)
			own, err = x.Dial(limited, "tcp")
			if stop(); err != nil {
				return
			}
			context.AfterFunc(ctx, func() { _ = own.Close() })
			copying.Go(func() {
				defer cancel()
				copyFrames(c, own)
			})
		}
		if writeFrame(own, msg) != nil {
			return
		}
	}
}

// copyFrames copies messages until one of the connections fails or from is idle.
func copyFrames(to, from net.Conn) {
	for {
		if msg, err := readFrame(from); err != nil || writeFrame(to, msg) != nil {
			return
		}
	}
}
