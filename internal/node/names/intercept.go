package names

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"weave.example/weave/dns/server"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/wiring/keeper"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/queries"
	"weave.example/weave/runtime/rootless"
)

// Namespace opens files in a network namespace, with or without root.
type Namespace interface {
	// Listen returns the files of queries.Listen.
	Listen(ctx context.Context) ([]*os.File, error)
	// Socket returns a non-blocking socket.
	Socket(ctx context.Context, kind runtime.SocketKind) (*os.File, error)
}

// A Client is a namespace that sends queries.
type Client interface {
	server.Client
	// Name returns the name of its container, for the user.
	Name() string
}

// readRetry is the pause after a queue could not be read.
const readRetry = time.Second

// interception serves the queries of one namespace.
type interception struct {
	*Server
	id     runtime.Identity
	space  Namespace
	client Client
	files  []*os.File // of queries.Open
	queue  *queries.Queue
	kept   keeper.Item // the files, as the keeper has them

	end     context.CancelFunc
	working sync.WaitGroup // the goroutines that use the queue

	streams
}

// interceptions are the namespaces whose queries this host gets first.
type interceptions struct {
	mu      sync.Mutex
	running map[runtime.Identity]*interception
	closing map[runtime.Identity]chan struct{} // closed when a stopped interception has released its queue
}

// Intercept puts the name server between a namespace and its servers, until stop is called. It calls open for the files of queries.Open,
// unless the previous daemon has left them. They keep the namespace alive.
func (l *Server) Intercept(id runtime.Identity, open func() ([]*os.File, error), space Namespace, c Client) (stop func(), err error) {
	all := &l.interceptions
	all.mu.Lock()
	before := all.closing[id]
	all.mu.Unlock()
	if before != nil {
		<-before
	}
	x := &interception{Server: l, id: id, space: space, client: c}
	if err := x.openQueue(open); err != nil {
		return nil, err
	}
	x.clients = map[streamKey]*stream{}
	var ctx context.Context
	ctx, x.end = context.WithCancel(context.Background())
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.running == nil {
		all.running, all.closing = map[runtime.Identity]*interception{}, map[runtime.Identity]chan struct{}{}
	}
	all.running[id] = x
	x.keep()
	queue.Wake(l.pinsStale)
	x.working.Go(func() { x.serve(ctx) })
	return func() {
		closed := make(chan struct{})
		all.mu.Lock()
		defer all.mu.Unlock()
		delete(all.running, id)
		all.closing[id] = closed
		go func() {
			x.pause()
			l.Keeper.Drop(x.kept.Key)
			queries.Close(x.files)
			all.mu.Lock()
			defer all.mu.Unlock()
			delete(all.closing, id)
			close(closed)
		}()
	}, nil
}

// openQueue takes the namespace's queue from the previous daemon's keeper, or else calls open.
func (x *interception) openQueue(open func() ([]*os.File, error)) (err error) {
	key := keeper.Key{Namespace: x.id, Kind: keeper.Queries}
	left, inherited := x.Keeper.Take(key)
	if inherited {
		x.files = left.Files()
	} else if x.files, err = open(); err != nil {
		return err
	}
	x.queue, err = queries.New(x.files)
	if err == nil && left.Watched {
		err = x.queue.Unwatch()
	}
	if err != nil {
		queries.Close(x.files)
		return err
	}
	x.kept = keeper.Item{Key: key, Domain: string(x.Cfg.Domain), Pinned: left.Pinned, FDs: rootless.Descriptors(x.files)}
	return nil
}

// keep gives the keeper the queue with the suffixes of the namespace's names, unless it has those. The mutex of interceptions must be held.
func (x *interception) keep() {
	suffixes := append(x.client.Suffixes(), string(x.Cfg.Domain))
	if !slices.Equal(suffixes, x.kept.Suffixes) {
		x.kept.Suffixes = suffixes
		x.Keeper.Put(x.kept)
	}
}

// NoteNetworks tells the keeper which names to hold back in a namespace whose networks may have changed.
func (l *Server) NoteNetworks(id runtime.Identity) {
	queue.Wake(l.pinsStale)
	l.interceptions.mu.Lock()
	defer l.interceptions.mu.Unlock()
	if x := l.interceptions.running[id]; x != nil {
		x.keep()
	}
}

// Bequeath stops serving the intercepted namespaces, so that the keeper can take over. It first sends the keeper their suffixes.
func (l *Server) Bequeath() {
	if l == nil {
		return
	}
	l.interceptions.mu.Lock()
	running := slices.Collect(maps.Values(l.interceptions.running))
	for _, x := range running {
		x.keep()
	}
	l.interceptions.mu.Unlock()
	for _, x := range running {
		x.pause()
	}
}

// pause stops serving. Unanswered queries stay in the queue.
func (x *interception) pause() {
	x.queue.Stop()
	x.end()
	x.working.Wait()
}

// read returns the next query, or false after pause. A failure lasts until then.
func (x *interception) read(ctx context.Context) (queries.Query, bool) {
	const text = "cannot read a container's DNS queries; if that lasts, restart it or weave"
	m, err := x.queue.Read()
	if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		return m, err == nil
	}
	name := x.client.Name()
	defer failure.Note(x.Log, nil, text, "container", name)
	for err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		failure.Note(x.Log, err, text, "container", name)
		if !wait.Sleep(ctx, readRetry) {
			break
		}
		m, err = x.queue.Read()
	}
	return m, err == nil
}

func (x *interception) serve(ctx context.Context) {
	for front := x.server.Front(x.client); ; {
		m, ok := x.read(ctx)
		if !ok {
			return
		}
		q := server.Query{From: m.From.Addr(), Server: m.To.Addr(), Message: m.Message}
		switch {
		case q.Server != runtime.ServiceAddress() && runtime.ServiceRange().Contains(q.Server), // another weave may run in the namespace
			m.Stream && q.Server.Is6() && q.Server.IsLinkLocalUnicast(): // queries.Dial cannot reach it
			x.queue.Pass(m)
		case m.Stream:
			x.connect(ctx, m)
		default:
			if answer, v := front.Handle(q); v != server.Pending {
				x.conclude(m, answer, v)
				continue
			}
			q.Message = bytes.Clone(q.Message)
			x.working.Go(func() {
				answer, v := front.Finish(ctx, q)
				x.conclude(m, answer, v)
			})
		}
	}
}

func (x *interception) conclude(m queries.Query, answer []byte, v server.Verdict) {
	switch v {
	case server.Pass:
		x.queue.Pass(m)
	case server.Answer:
		if len(answer) > 2 && answer[2]&0x02 != 0 { // the bit TC
			x.truncated.Store(new(time.Now()))
		}
		x.queue.Answer(m, answer)
	case server.Pending:
		x.queue.PutBack(m)
	}
}

// newServer returns a server for the clients in a segment.
func (l *Server) newServer(segment uint16, serves func(netip.Addr) bool) *server.Server {
	return server.New(server.Config{
		Index: l.index, Domain: l.Cfg.Domain, TTL: l.Cfg.TTL, Upstreams: l.upstreams, Serves: serves, Known: l.Known, Log: l.Log,
		Visible:   func(client, a netip.Addr) bool { return l.Shows(segment, client.Unmap(), a) },
		Networks:  l.Networks,
		Displaced: l.displacedIn(segment),
		Local:     l.isLocal,
		Forwards:  func(client netip.Addr) bool { return l.Forwards == nil || l.Forwards(segment, client.Unmap()) },
	})
}

// Shows reports whether a client in a segment may be given an address. An address that has only the names of `weave dns-add ADDRESS` counts
// as part of every network, unless it is in one that was created.
func (l *Server) Shows(segment uint16, client, a netip.Addr) bool {
	if l.Visible == nil || l.Visible(segment, client, a) {
		return true
	}
	for o := range l.index.At(a) {
		if o.OwnerID != api.Extern {
			return false
		}
	}
	return l.Visible(0, netip.Addr{}, a)
}
