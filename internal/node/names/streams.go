package names

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/node/wiring/keeper"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/netlink/queries"
	"weave.example/weave/runtime/rootless"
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

	entering sync.Mutex // serialises the calls of space, which may start a process
	listens  sync.Once

	mu      sync.Mutex
	clients map[streamKey]*stream // until they are accepted: a client may use its port again before its stream has ended
	serving int                   // streams
}

// streamKey holds the ends of a stream.
type streamKey struct {
	from   netip.AddrPort
	server netip.Addr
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
	key := streamKey{m.From, m.To.Addr()}
	switch s := x.clients[key]; {
	case s != nil && s.diverted.Load() == 0: // the first packet still waits
		x.queue.Answer(m, nil)
	case s != nil && s.diverted.Add(1) <= maxDiverted:
		x.queue.Divert(m)
	case s != nil, x.serving >= maxStreams:
		x.queue.Pass(m)
	default:
		s = &stream{accepted: make(chan net.Conn)}
		x.clients[key] = s
		x.serving++
		go func() {
			x.serveStream(ctx, m, s)
			x.mu.Lock()
			defer x.mu.Unlock()
			x.serving--
			if x.clients[key] == s {
				delete(x.clients, key)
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

// listen starts to accept the namespace's connections until ctx ends, unless it has done so before. The container has no
// influence on the attempts after a failure.
func (x *interception) listen(ctx context.Context) {
	x.listens.Do(func() {
		_ = failure.Try(ctx, x.Log, func() error { return x.openListeners(ctx) },
			"cannot intercept a container's DNS queries over TCP, so they go only to its own name servers", "container", x.client.Name())
	})
}

// openListeners is one attempt of listen.
func (x *interception) openListeners(ctx context.Context) error {
	x.entering.Lock()
	defer x.entering.Unlock()
	if ctx.Err() != nil {
		return nil
	}
	files, err := x.space.Listen(ctx)
	if errors.Is(err, netlink.ErrNoTarget) {
		return nil
	}
	if err != nil {
		return err
	}
	owner := keeper.Item{Namespace: x.id, Kind: keeper.Disposable, FDs: rootless.Descriptors(files[:1])}
	x.Keeper.Put(owner)
	context.AfterFunc(ctx, func() {
		x.Keeper.Drop(owner.Key)
		queries.Close(files)
	})
	for _, f := range files[1:] {
		if l, err := net.FileListener(f); err == nil {
			context.AfterFunc(ctx, func() { _ = l.Close() })
			go x.server.Accept(ctx, l, x.accept)
		}
	}
	return nil
}

// take removes and returns the stream of an accepted connection, or nil. The kernel changes the client's port if a recent connection to another
// server had the same one. Any stream that was diverted from the same server then does as well.
func (x *interception) take(key streamKey) *stream {
	x.mu.Lock()
	defer x.mu.Unlock()
	for other, s := range x.clients {
		if x.clients[key] == nil && other.server == key.server && s.diverted.Load() > 0 {
			key = other
		}
	}
	defer delete(x.clients, key)
	return x.clients[key]
}

// accept hands a connection to the serveStream that has diverted it.
func (x *interception) accept(c net.Conn) {
	server, _ := queries.ServerOf(c.(*net.TCPConn)) // after a failure no stream matches
	if s := x.take(streamKey{c.RemoteAddr().(*net.TCPAddr).AddrPort(), server}); s != nil {
		select {
		case s.accepted <- c:
			return
		case <-time.After(connectTime):
		}
	}
	_ = c.Close()
}
