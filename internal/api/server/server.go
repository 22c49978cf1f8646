package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/diskfault"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/fair"
	"weave.example/weave/internal/util/wait"
)

const (
	maxBody        = 1 << 20         // bytes of a request's body
	maxHeader      = 64 << 10        // bytes of a request's header, query included
	maxReaders     = 256             // concurrent connections per TCP listener
	maxSocketPath  = 107             // bytes; sockaddr_un has 108 including the NUL, see unix(7)
	headerTimeout  = 5 * time.Second // for the request's header
	requestTimeout = 15 * time.Second
	replyTimeout   = 30 * time.Second // TCP listeners only; other requests may wait for slow work
	idleTimeout    = time.Minute
	shutdownGrace  = 5 * time.Second // for requests in flight when the server ends
	listenAgain    = 2 * time.Second // after an optional listener has failed
)

// Config says where a Server listens.
type Config struct {
	// Socket is the path of the control socket. Its directory exists and belongs to the daemon's user alone.
	Socket string
	// Spare is the control socket's path while the directory of Socket cannot be created. It may be empty.
	Spare string
	// HTTPAddr and StatusAddr are host:port for a read-only TCP listener, an absolute path for a unix socket, or "" for none. A unix socket
	// at HTTPAddr serves all routes, and one at StatusAddr only the read-only routes. Only a TCP listener at HTTPAddr serves the page.
	HTTPAddr   string
	StatusAddr string
	Public     bool         // the TCP listeners serve everybody as they serve the daemon's owner
	Key        [32]byte     // a lasting secret, from which the token is derived
	Instance   string       // the reply of api.GetInstance
	Metrics    http.Handler // for GET /metrics; it may be nil
	Masked     http.Handler // replaces Metrics for other users and machines; it may be nil
	Log        *slog.Logger
}

// Server serves the daemon's API.
type Server struct {
	cfg      Config
	routes   routes
	control  *frontend
	http     *frontend
	status   *frontend
	turn     chan struct{}   // semaphore for reports on TCP listeners
	stopping context.Context // ends when Run starts to shut down
}

// frontend is an address at which the Server listens.
type frontend struct {
	flag string // that sets addr
	addr string // as configured; "" for none
	full bool   // a unix socket serves all routes, and a TCP listener serves the page besides the read-only routes

	mu       sync.Mutex
	listener net.Listener // nil unless it listens
	err      error        // why it does not
}

// state returns the listener, or why there is none. Both are nil without an address.
func (f *frontend) state() (net.Listener, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.listener, f.err
}

// Listen opens the sockets of cfg, to serve handlers. It fails if the control socket cannot be opened. Run keeps trying the other
// addresses, so that two daemons on one machine can both start. The caller must call Run, which closes the sockets.
func Listen(cfg Config, handlers []api.Handler) (*Server, error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	s := &Server{cfg: cfg, turn: make(chan struct{}, 1), stopping: context.Background()}
	s.routes = s.newRoutes(append(slices.Clip(handlers),
		api.Value(api.GetVersion, func() string { return api.Version }), api.Value(api.GetInstance, func() string { return cfg.Instance }), api.Query(api.GetPage, s.pageAddress)))
	control, err := listenLasting(cfg.Socket, cfg.Spare)
	if err != nil {
		return nil, fmt.Errorf("api: %w", diskfault.Explain(err, cfg.Socket, "WEAVE_RUN_DIR"))
	}
	s.control = &frontend{addr: cfg.Socket, full: true, listener: control}
	s.http = &frontend{flag: "--http-addr", addr: cfg.HTTPAddr, full: true}
	s.status = &frontend{flag: "--status-addr", addr: cfg.StatusAddr}
	s.listenExtra(s.http)
	s.listenExtra(s.status)
	return s, nil
}

// Probe returns the error of Listen for a control socket whose path is too long or taken. It removes a stale socket.
func Probe(socket string) error {
	if err := makeRoom(socket); err != nil {
		return fmt.Errorf("api: %w", diskfault.Explain(err, socket, "WEAVE_RUN_DIR"))
	}
	return nil
}

// listenExtra opens an optional listener.
func (s *Server) listenExtra(f *frontend) {
	var l net.Listener
	var err error
	switch {
	case f.addr == "":
		return
	case strings.HasPrefix(f.addr, "/"):
		l, err = listenUnix(f.addr)
	default:
		l, err = net.Listen("tcp", f.addr)
	}
	if err != nil {
		l = nil
	}
	s.setExtra(f, l, err)
}

// setExtra records the state of an optional listener.
func (s *Server) setExtra(f *frontend, l net.Listener, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.listener = l
	f.err = err
	if err != nil {
		err = fmt.Errorf("%w; make that address available, or launch weave with another %s", err, f.flag)
	}
	failure.Note(s.cfg.Log, err, "nothing is served at "+f.flag+" "+f.addr)
}

// hasPage reports whether a listener of f serves the page.
func (s *Server) hasPage(f *frontend, l net.Listener) bool {
	return f.full && l.Addr().Network() != "unix" && s.routes[api.GetSurvey.Route] != nil
}

// newServer returns the HTTP server for a listener of f.
func (s *Server) newServer(f *frontend, l net.Listener) *http.Server {
	srv := &http.Server{
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       requestTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeader,
		ErrorLog:          slog.NewLogLogger(s.cfg.Log.Handler(), slog.LevelDebug),
	}
	switch {
	case l.Addr().Network() != "unix":
		routes := s.mux(false)
		if s.hasPage(f, l) {
			s.addPage(routes)
		}
		srv.ConnContext, srv.ConnState, srv.WriteTimeout = withConn, limitReaders(), replyTimeout
		srv.Handler = onlyOwnNames(f.addr, s.onlyReaders(s.oneReport(s.guard(routes))))
	default:
		srv.ConnContext, srv.Handler = withCredentials, onlyOwner(s.guard(s.mux(f.full)))
	}
	return srv
}

// limitReaders returns the ConnState hook that shares maxReaders connections among a listener's clients.
func limitReaders() func(net.Conn, http.ConnState) {
	readers := &fair.Table{Limit: maxReaders, Recycle: true}
	return func(c net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			if excess := readers.Add(c); excess != nil {
				_ = excess.Close()
			}
		case http.StateClosed, http.StateHijacked:
			readers.Remove(c)
		}
	}
}

type connKey struct{}

// withConn adds a connection to the context of its requests.
func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// connOf returns the connection of a request on a TCP listener.
func connOf(r *http.Request) net.Conn { return r.Context().Value(connKey{}).(net.Conn) }

// oneReport serves one report at a time. With Config.Public anybody can request one, and a template can take much memory.
func (s *Server) oneReport(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/report" {
			select {
			case s.turn <- struct{}{}:
				defer func() { <-s.turn }()
			case <-r.Context().Done():
				return
			case <-time.After(requestTimeout):
				http.Error(w, "busy with other reports; try again, or use the unix socket in the run directory", http.StatusServiceUnavailable)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// Addrs returns the listeners' addresses, the control socket first.
func (s *Server) Addrs() []net.Addr {
	var addrs []net.Addr
	for _, f := range []*frontend{s.control, s.http, s.status} {
		if l, _ := f.state(); l != nil {
			addrs = append(addrs, l.Addr())
		}
	}
	return addrs
}

// Run serves until ctx ends, then waits a few seconds for requests in flight. It returns an error only when the
// control socket failed.
func (s *Server) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	s.stopping = ctx
	g.Go(func() error { return s.serveOn(ctx, s.control, s.control.listener) })
	for _, f := range []*frontend{s.http, s.status} {
		g.Go(func() error {
			s.serveExtra(ctx, f)
			return nil
		})
	}
	return g.Wait()
}

// serveExtra serves at an optional address whenever that is possible, until ctx ends.
func (s *Server) serveExtra(ctx context.Context, f *frontend) {
	for f.addr != "" {
		if l, _ := f.state(); l != nil {
			err := s.serveOn(ctx, f, l)
			if err == nil {
				return
			}
			s.setExtra(f, nil, err)
		}
		if !wait.Sleep(ctx, listenAgain) {
			return
		}
		s.listenExtra(f)
	}
}

// serveOn serves a listener of f until it fails or ctx ends, and closes it.
func (s *Server) serveOn(ctx context.Context, f *frontend, l net.Listener) error {
	// Requests outlive ctx by the grace period, so that a stop is still answered.
	base, abandon := context.WithCancel(context.WithoutCancel(ctx))
	defer abandon()
	srv := s.newServer(f, l)
	srv.BaseContext = func(net.Listener) context.Context { return base }
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		if err := srv.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			return fmt.Errorf("api: serve %s: %w", l.Addr(), err)
		}
		return nil
	})
	<-ctx.Done()
	grace, done := context.WithTimeout(context.Background(), shutdownGrace)
	defer done()
	if srv.Shutdown(grace) != nil {
		abandon()
		srv.Close()
	}
	return g.Wait()
}

// listenUnix opens a socket that only the daemon's user and root can connect to. It replaces a stale socket, but not a live one or another
// kind of file.
func listenUnix(path string) (*net.UnixListener, error) {
	if err := makeRoom(path); err != nil {
		return nil, err
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// makeRoom checks that path can name a new socket, and removes a stale one.
func makeRoom(path string) error {
	if len(path) > maxSocketPath {
		return fmt.Errorf("socket path %s has %d bytes, the kernel takes %d: choose a shorter WEAVE_RUN_DIR",
			path, len(path), maxSocketPath)
	}
	if info, err := os.Lstat(path); err == nil {
		if info.Mode().Type() != fs.ModeSocket {
			return fmt.Errorf("%s is in the way and is not a socket: remove it", path)
		}
		conn, err := net.Dial("unix", path)
		if err == nil {
			conn.Close()
		}
		if err == nil || errors.Is(err, syscall.EAGAIN) { // EAGAIN: the listener's backlog is full
			return fmt.Errorf("another daemon answers on %s", path)
		}
		return os.Remove(path)
	}
	return nil
}
