package api

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/net/netutil"

	"weave.example/weave/internal/diskfault"
)

// SocketName is the name of the control socket inside the run directory.
const SocketName = "weave-api.sock"

const (
	maxBody        = 1 << 20         // bytes of a request's body
	maxHeader      = 64 << 10        // bytes of a request's header, query included
	maxReaders     = 64              // concurrent connections per TCP listener
	headerTimeout  = 5 * time.Second // for the request's header
	requestTimeout = 15 * time.Second
	replyTimeout   = 30 * time.Second // TCP listeners only; other requests may wait for slow work
	idleTimeout    = time.Minute
	shutdownGrace  = 5 * time.Second // for requests in flight when the server ends
)

// Config says where a Server listens.
type Config struct {
	// Socket is the path of the control socket. Its directory exists and belongs to the daemon's user alone.
	Socket string
	// Spare is the control socket's path while the directory of Socket cannot be created. It may be empty.
	Spare string
	// HTTPAddr and StatusAddr are host:port for a read-only TCP listener, an absolute path for a unix socket, or "" for none. A unix socket
	// at HTTPAddr serves all routes, and one at StatusAddr only the read-only routes.
	HTTPAddr   string
	StatusAddr string
	Instance   string   // served at /instance
	Resolver   Resolver // for the names given to /connect; nil = the system's resolver
	Log        *slog.Logger
}

// Server serves the daemon's API.
type Server struct {
	cfg       Config
	backends  Backends
	frontends []frontend
	turn      chan struct{} // semaphore for reports on TCP listeners
}

// frontend is a listener and its HTTP server.
type frontend struct {
	listener net.Listener
	server   *http.Server
	control  bool // the control socket, which the daemon cannot run without
}

// Listen opens the sockets of cfg. It fails if the control socket cannot be opened. Other listeners are logged and skipped on failure, so
// that two daemons on one machine can both start. The caller must call Run, which closes the sockets.
func Listen(cfg Config, backends Backends) (*Server, error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	s := &Server{cfg: cfg, backends: backends, turn: make(chan struct{}, 1)}
	control, err := listenLasting(cfg.Socket, cfg.Spare)
	if err != nil {
		return nil, fmt.Errorf("api: %w", diskfault.Explain(err, cfg.Socket, "WEAVE_RUN_DIR"))
	}
	s.add(control, cfg.Socket, true, true)
	s.listenExtra("http-addr", cfg.HTTPAddr, true)
	s.listenExtra("status-addr", cfg.StatusAddr, false)
	return s, nil
}

func (s *Server) listenExtra(flag, addr string, write bool) {
	switch {
	case addr == "":
	case strings.HasPrefix(addr, "/"):
		l, err := listenUnix(addr)
		if err != nil {
			s.cfg.Log.Warn("cannot listen; going on without it", "flag", flag, "addr", addr, "err", err)
			return
		}
		s.add(l, addr, write, false)
	default:
		l, err := net.Listen("tcp", addr)
		if err != nil {
			s.cfg.Log.Warn("cannot listen; going on without it", "flag", flag, "addr", addr, "err", err)
			return
		}
		s.add(netutil.LimitListener(l, maxReaders), addr, false, false)
	}
}

// add creates the frontend for a listener. addr is the configured address.
func (s *Server) add(l net.Listener, addr string, write, control bool) {
	h := http.Handler(s.readRoutes())
	if write {
		h = s.writeRoutes()
	}
	srv := &http.Server{
		Handler:           s.guard(h),
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       requestTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeader,
		ErrorLog:          slog.NewLogLogger(s.cfg.Log.Handler(), slog.LevelDebug),
	}
	if l.Addr().Network() == "unix" {
		srv.ConnContext = withCredentials
		srv.Handler = onlyOwner(srv.Handler)
	} else {
		srv.WriteTimeout = replyTimeout
		srv.Handler = onlyOwnNames(addr, s.oneReport(srv.Handler))
	}
	s.frontends = append(s.frontends, frontend{listener: l, server: srv, control: control})
}

// oneReport serves one report at a time. Any local user can request one, and a large network or a template takes much memory.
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
	addrs := make([]net.Addr, len(s.frontends))
	for i, f := range s.frontends {
		addrs[i] = f.listener.Addr()
	}
	return addrs
}

// Run serves until ctx ends, then waits a few seconds for requests in flight. It returns an error only when the
// control socket failed.
func (s *Server) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	failed := make(chan error, 1) // the control socket's error
	// Requests outlive ctx by the grace period, so that a stop is still answered.
	base, abandon := context.WithCancel(context.WithoutCancel(ctx))
	defer abandon()
	var serving sync.WaitGroup
	for _, f := range s.frontends {
		f.server.BaseContext = func(net.Listener) context.Context { return base }
		serving.Go(func() {
			err := f.server.Serve(f.listener)
			if errors.Is(err, http.ErrServerClosed) {
				return
			}
			s.cfg.Log.Error("listener failed", "addr", f.listener.Addr().String(), "err", err)
			if f.control {
				failed <- fmt.Errorf("api: serve %s: %w", f.listener.Addr(), err)
				cancel()
			}
		})
	}
	<-ctx.Done()
	s.shutdown(abandon)
	serving.Wait()
	select {
	case err := <-failed:
		return err
	default:
		return nil
	}
}

func (s *Server) shutdown(abandon context.CancelFunc) {
	grace, done := context.WithTimeout(context.Background(), shutdownGrace)
	defer done()
	var closing sync.WaitGroup
	for _, f := range s.frontends {
		closing.Go(func() {
			if f.server.Shutdown(grace) != nil {
				abandon()
				f.server.Close()
			}
		})
	}
	closing.Wait()
}

// listenUnix opens a socket that only the daemon's user and root can connect to. It replaces a stale socket, but not a live one or another
// kind of file.
func listenUnix(path string) (net.Listener, error) {
	if len(path) > maxSocketPath {
		return nil, fmt.Errorf("socket path %s has %d bytes, the kernel takes %d: choose a shorter WEAVE_RUN_DIR",
			path, len(path), maxSocketPath)
	}
	if info, err := os.Lstat(path); err == nil {
		if info.Mode().Type() != fs.ModeSocket {
			return nil, fmt.Errorf("%s is in the way and is not a socket: remove it", path)
		}
		conn, err := net.Dial("unix", path)
		if err == nil {
			conn.Close()
		}
		if err == nil || errors.Is(err, syscall.EAGAIN) { // EAGAIN: the listener's backlog is full
			return nil, fmt.Errorf("another daemon answers on %s", path)
		}
		if err := os.Remove(path); err != nil {
			return nil, err
		}
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// maxSocketPath is the longest path in a sockaddr_un (unix(7)), which has 108 bytes including the NUL.
const maxSocketPath = 107
