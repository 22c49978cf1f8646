package names

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/queries"
)

const (
	maxStreams = 256 // of one namespace; more go to their servers directly
	// maxDiverted is how often a connection's first packet is diverted. If it comes again, the namespace's firewall drops it on the way to
	// weave, and it goes to its server.
	maxDiverted = 2
	// connectTime bounds the wait for a server's handshake, for the client's, and for the connection that follows a truncated answer.
	connectTime = 5 * time.Second
)

// streams is the part of an interception that serves connections.
type streams struct {
	truncated atomic.Pointer[time.Time] // when the client was last told to ask again by TCP

	entering sync.Mutex // serialises the calls of space, each of which may start a process
	listens  bool       // guarded by entering

	mu      sync.Mutex
	clients map[netip.AddrPort]*stream // until they are accepted: a client may use its port again before its stream has ended
	serving int                        // streams
}

// stream is a connection of the client.
type stream struct {
	diverted atomic.Int32 // how often its first packet was
	accepted chan net.Conn
}

// connect decides on the first packet of a connection without blocking.
func (x *interception) connect(ctx context.Context, m queries.Query) {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch s := x.clients[m.From]; {
	case s != nil && s.diverted.Load() == 0: // the first packet still waits
		x.queue.Answer(m, nil)
	case s != nil && s.diverted.Add(1) <= maxDiverted:
		x.queue.Divert(m)
	case s != nil, x.serving >= maxStreams:
		x.queue.Pass(m)
	default:
		s = &stream{accepted: make(chan net.Conn)}
		x.clients[m.From] = s
		x.serving++
		go func() {
			x.serveStream(ctx, m, s)
			x.mu.Lock()
			defer x.mu.Unlock()
			x.serving--
			if x.clients[m.From] == s {
				delete(x.clients, m.From)
			}
		}()
	}
}

// serveStream connects to the server first. If that fails, the client's packet goes on and meets the same fate, unless the client needs
// weave's answer by TCP.
func (x *interception) serveStream(ctx context.Context, m queries.Query, s *stream) {
	// Listening starts connection tracking. If that began after the handshake with the server, an entry that an earlier daemon has left
	// could divert the rest of the connection.
	x.listen(ctx)
	server := m.To.Addr()
	var own net.Conn
	if !x.client.Served(m.From.Addr(), server) {
		truncated := x.truncated.Load()
		needed := truncated != nil && time.Since(*truncated) < connectTime
		if own = x.dial(ctx, server, needed); own != nil {
			defer own.Close()
		} else if !needed {
			x.queue.Pass(m)
			return
		}
	}
	s.diverted.Store(1)
	x.queue.Divert(m)
	select {
	case c := <-s.accepted:
		x.server.ServeStream(ctx, x.client, c, own, server)
	case <-time.After(connectTime):
	case <-ctx.Done():
	}
}

// dial returns a connection from the namespace to a name server, or nil. In a hurry it gives up long before the client does.
func (x *interception) dial(ctx context.Context, server netip.Addr, hurry bool) net.Conn {
	kind := runtime.SocketKind{Domain: unix.AF_INET, Type: unix.SOCK_STREAM}
	if server.Is6() {
		kind.Domain = unix.AF_INET6
	}
	x.entering.Lock()
	socket, err := x.space.Socket(ctx, kind)
	if x.entering.Unlock(); err != nil {
		return nil
	}
	limit := connectTime
	if hurry {
		limit /= 10
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	c, _ := queries.Dial(ctx, socket, server)
	return c
}

// listen starts to accept the namespace's connections until ctx ends, unless it has done so before.
func (x *interception) listen(ctx context.Context) {
	x.entering.Lock()
	defer x.entering.Unlock()
	if x.listens || ctx.Err() != nil {
		return
	}
	x.listens = true // also after a failure, so that the container cannot make the daemon try without end
	files, err := x.space.Listen(ctx)
	if err != nil {
		x.Log.Warn("cannot intercept a container's DNS queries over TCP; they go to its own name servers only", "container", x.client.Addr(), "err", err)
		return
	}
	context.AfterFunc(ctx, func() { queries.Close(files) })
	for _, f := range files[1:] {
		if l, err := net.FileListener(f); err == nil {
			context.AfterFunc(ctx, func() { _ = l.Close() })
			go x.server.Accept(ctx, l, x.accept)
		}
	}
}

// accept hands a connection to the serveStream that has diverted it.
func (x *interception) accept(c net.Conn) {
	from := c.RemoteAddr().(*net.TCPAddr).AddrPort()
	x.mu.Lock()
	s := x.clients[from]
	delete(x.clients, from)
	x.mu.Unlock()
	if s != nil {
		select {
		case s.accepted <- c:
			return
		case <-time.After(connectTime):
		}
	}
	_ = c.Close()
}
