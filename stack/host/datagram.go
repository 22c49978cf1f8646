package host

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/util/wait"
)

// sessions holds the UDP clients of one Forward. Each has its own socket to the target, so that replies can be mapped back to it.
type sessions struct {
	f  *Forward
	in net.PacketConn
	wg sync.WaitGroup

	mu sync.Mutex
	of map[netip.AddrPort]*session
}

// session is one client's socket to the target. Closing the socket ends the session.
type session struct {
	net.Conn
	last atomic.Int64 // time of the last datagram in either direction, in Unix nanoseconds
}

// serveUDP relays datagrams between the clients of pc and the target until ctx ends.
func (f *Forward) serveUDP(ctx context.Context, pc net.PacketConn) {
	s := &sessions{f: f, in: pc, of: map[netip.AddrPort]*session{}}
	f.clients.Store(s)
	stop := context.AfterFunc(ctx, func() { _ = pc.Close() })
	defer stop()
	defer pc.Close()
	defer s.wg.Wait()
	buf := make([]byte, maxDatagram)
	for ctx.Err() == nil {
		n, from, err := pc.ReadFrom(buf)
		if err != nil { // closing ends the loop through ctx; other errors, such as port unreachable, are transient
			wait.Sleep(ctx, 5*time.Millisecond)
			continue
		}
		if one, err := s.session(ctx, from); err == nil {
			one.last.Store(time.Now().UnixNano())
			_, _ = one.Write(buf[:n])
		}
	}
}

// Retarget replaces the targets. TCP connections stay. UDP sessions that are not connected to one of targets end, and a client's next
// datagram starts a new one.
func (f *Forward) Retarget(targets []netip.AddrPort) {
	was, s := f.targets.Swap(&targets), f.clients.Load()
	if s == nil || slices.Equal(*was, targets) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, one := range s.of {
		if !slices.Contains(targets, addrPort(one.RemoteAddr())) {
			s.end(key)
		}
	}
}

// session returns a client's session, creating it if needed. Connecting a UDP socket does not block.
func (s *sessions) session(ctx context.Context, client net.Addr) (*session, error) {
	key := addrPort(client)
	s.mu.Lock()
	defer s.mu.Unlock()
	if one := s.of[key]; one != nil {
		return one, nil
	}
	if len(s.of) >= s.f.c.limits.Sessions {
		s.end(s.idlest())
	}
	c, err := s.f.connect(context.WithValue(ctx, serverKey{}, s.f.addr), client)
	if err != nil {
		return nil, err
	}
	one := &session{Conn: c}
	one.last.Store(time.Now().UnixNano())
	s.of[key] = one
	s.wg.Go(func() {
		stop := context.AfterFunc(ctx, func() { _ = c.Close() })
		defer stop()
		receiveUntilIdle(c, s.f.c.limits.UDPIdle, &one.last, func(b []byte) { _, _ = s.in.WriteTo(b, client) })
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.of[key] == one {
			s.end(key)
		}
	})
	return one, nil
}

// end ends a client's session, so that its next datagram starts a new one. s.mu must be held.
func (s *sessions) end(client netip.AddrPort) {
	_ = s.of[client].Close()
	delete(s.of, client)
}

// idlest returns the client that has been idle the longest. s.mu must be held.
func (s *sessions) idlest() (client netip.AddrPort) {
	var at int64
	for key, one := range s.of {
		if last := one.last.Load(); !client.IsValid() || last < at {
			client, at = key, last
		}
	}
	return client
}
