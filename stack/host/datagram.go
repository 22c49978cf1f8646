package host

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// pending is the number of datagrams queued while a session connects.
const pending = 8

// sessions holds the UDP clients of one Forward. Each has its own socket to the target, so that replies can be mapped back to it.
type sessions struct {
	f   *Forward
	ctx context.Context
	in  net.PacketConn
	wg  sync.WaitGroup

	mu sync.Mutex
	of map[netip.AddrPort]*session
}

// session is one client.
//
//	connecting ──► connected ──► gone: idle, failed, or evicted
//	 first fills    conn is set
type session struct {
	client net.Addr
	last   atomic.Int64 // time of the last datagram in either direction, in Unix nanoseconds
	cancel context.CancelFunc
	first  chan []byte // queues datagrams until conn is set
	conn   atomic.Pointer[net.Conn]
}

// serveUDP relays datagrams between the clients of pc and the target until ctx ends.
func (f *Forward) serveUDP(ctx context.Context, pc net.PacketConn) {
	s := &sessions{f: f, ctx: ctx, in: pc, of: map[netip.AddrPort]*session{}}
	f.clients.Store(s)
	stop := context.AfterFunc(ctx, func() { _ = pc.Close() })
	defer stop()
	defer pc.Close()
	defer s.wg.Wait()
	buf := make([]byte, maxDatagram)
	for ctx.Err() == nil {
		n, from, err := pc.ReadFrom(buf)
		if err != nil { // closing ends the loop through ctx; other errors, such as port unreachable, are transient
			pause(ctx, 5*time.Millisecond)
			continue
		}
		s.forward(from, buf[:n])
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
	for _, one := range s.of {
		if c := one.conn.Load(); c == nil || !slices.Contains(targets, addrPort((*c).RemoteAddr())) {
			one.cancel()
		}
	}
}

// forward sends a client's datagram to the target.
func (s *sessions) forward(from net.Addr, data []byte) {
	one := s.session(from)
	one.last.Store(time.Now().UnixNano())
	if c := one.conn.Load(); c != nil {
		_, _ = (*c).Write(data)
		return
	}
	select {
	case one.first <- slices.Clone(data):
	default: // queue full: drop
	}
	if c := one.conn.Load(); c != nil {
		one.drain(*c) // run connected meanwhile and may have drained before the send
	}
}

// session returns a client's session, creating it if needed.
func (s *sessions) session(from net.Addr) *session {
	key := addrPort(from)
	s.mu.Lock()
	defer s.mu.Unlock()
	if one := s.of[key]; one != nil {
		return one
	}
	if len(s.of) >= s.f.c.limits.Sessions {
		s.evict()
	}
	ctx, cancel := context.WithCancel(s.ctx)
	one := &session{client: from, cancel: cancel, first: make(chan []byte, pending)}
	one.last.Store(time.Now().UnixNano())
	s.of[key] = one
	s.wg.Go(func() {
		defer cancel()
		s.run(ctx, key, one)
	})
	return one
}

// forget makes the client's next datagram start a new session.
func (s *sessions) forget(key netip.AddrPort, one *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.of[key] == one {
		delete(s.of, key)
	}
}

// evict ends the session that has been idle the longest. s.mu must be held.
func (s *sessions) evict() {
	var oldest netip.AddrPort
	var at int64
	for key, one := range s.of {
		if last := one.last.Load(); !oldest.IsValid() || last < at {
			oldest, at = key, last
		}
	}
	s.of[oldest].cancel()
	delete(s.of, oldest)
}

// run connects a session and relays replies until it is idle.
func (s *sessions) run(ctx context.Context, key netip.AddrPort, one *session) {
	defer s.forget(key, one)
	c, err := s.f.connect(ctx)
	if err != nil {
		return
	}
	defer c.Close()
	defer s.forget(key, one) // before the connection closes
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	defer stop()
	one.drain(c)
	one.conn.Store(&c)
	one.drain(c) // datagrams queued in between
	receiveUntilIdle(c, s.f.c.limits.UDPIdle, &one.last, func(b []byte) { _, _ = s.in.WriteTo(b, one.client) })
}

func (o *session) drain(c net.Conn) {
	for {
		select {
		case b := <-o.first:
			_, _ = c.Write(b)
		default:
			return
		}
	}
}
