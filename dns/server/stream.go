package server

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// serveStreams accepts TCP connections (RFC 7766).
func (s *Server) serveStreams(ctx context.Context, g *errgroup.Group, l net.Listener) error {
	selective := s.cfg.Serves != nil && unbound(l)
	for {
		c, err := l.Accept()
		if err != nil {
			if !s.recovers(ctx, "accepting a connection failed", err) {
				return nil
			}
			continue
		}
		if selective && !s.cfg.Serves(addrOf(c.RemoteAddr())) {
			s.counters.limited.Add(1)
			_ = c.Close()
			continue
		}
		if excess := s.streams.Add(c); excess != nil {
			s.counters.dropped.Add(1)
			if _ = excess.Close(); excess == c {
				continue
			}
		}
		g.Go(func() error {
			defer s.streams.Remove(c)
			s.serveStream(ctx, c)
			return nil
		})
	}
}

// Accept calls serve on a new goroutine for each connection, until ctx ends or the listener is closed.
func (s *Server) Accept(ctx context.Context, l net.Listener, serve func(net.Conn)) {
	for {
		if c, err := l.Accept(); err == nil {
			go serve(c)
		} else if !s.recovers(ctx, "accepting a connection failed", err) {
			return
		}
	}
}

// serveStream answers the queries on one connection, possibly out of order, until the connection is idle.
func (s *Server) serveStream(ctx context.Context, c net.Conn) {
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	defer stop()
	var waiting sync.WaitGroup
	defer c.Close()
	defer waiting.Wait()
	from := addrOf(c.RemoteAddr())
	w := &worker{s: s, client: from, out: make([]byte, 0, 4096)}
	var mu sync.Mutex
	send := func(msg []byte) bool {
		mu.Lock()
		defer mu.Unlock()
		return writeFrame(c, msg) == nil
	}
	for {
		msg, err := readFrame(c)
		if err != nil {
			return
		}
		if !s.limit.local(from) {
			s.counters.limited.Add(1)
			return
		}
		out, forward := w.respond(msg, maxMessage)
		if !forward {
			if out == nil || !send(out) {
				return
			}
			continue
		}
		if !s.admit(from) {
			send(w.q.fail(w.out, rcodeRefused))
			continue
		}
		waiting.Go(func() {
			defer s.waiting.give(from)
			if reply := s.finish(ctx, from, msg, maxMessage); reply != nil {
				send(reply)
			}
		})
	}
}

// writeFrame sends a message with its length. It calls Write once, so concurrent messages on a kernel socket do not interleave.
func writeFrame(c net.Conn, msg []byte) error {
	_ = c.SetWriteDeadline(time.Now().Add(streamIdle))
	_, err := c.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(msg))), msg...))
	return err
}

func readFrame(c net.Conn) ([]byte, error) {
	_ = c.SetReadDeadline(time.Now().Add(streamIdle))
	return readMessage(c)
}

// readMessage reads a length and a message of that length.
func readMessage(c io.Reader) ([]byte, error) {
	var size [2]byte
	if _, err := io.ReadFull(c, size[:]); err != nil {
		return nil, err
	}
	msg := make([]byte, binary.BigEndian.Uint16(size[:]))
	_, err := io.ReadFull(c, msg)
	return msg, err
}

func addrOf(a net.Addr) netip.Addr {
	ap, err := netip.ParseAddrPort(a.String())
	if err != nil {
		return netip.Addr{}
	}
	return ap.Addr().Unmap()
}
