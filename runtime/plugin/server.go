package plugin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// Timeout is the longest that dockerd waits for a driver that is alive. It is generous, because dockerd does not repeat a call that has
	// failed. It stays below the 30 seconds that dockerd gives a managed plugin.
	Timeout = 25 * time.Second
	// margin is the part of Timeout that is reserved for sending the answer.
	margin = time.Second

	maxRequest  = 1 << 20 // bytes
	contentType = "application/vnd.docker.plugins.v1.2+json"
)

// TextSlow begins the error of a call that has run out of time. Docker stores it, so it must not change.
const TextSlow = "weave did not finish within"

// Server answers dockerd.
type Server struct {
	// Refused is called when a call has failed, or dockerd has missed its result. It must not block. It may be set before Run.
	Refused func()

	driver Driver
	log    *slog.Logger
	yield  func() // stops a stand-in because the driver is back; nil in the driver itself
	calls  sync.WaitGroup
}

// New returns a Server, which does nothing until Run.
func New(d Driver, log *slog.Logger) *Server {
	return &Server{Refused: func() {}, driver: d, log: log}
}

// Listen opens a socket at which dockerd looks for a driver. It replaces a stale socket or that of StandIn, and fails if any other process
// listens there.
func Listen(path string) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	for tries := 1; ; tries++ {
		if Answers(path) && !yields(path) {
			return nil, fmt.Errorf("another network driver answers at %s", path)
		}
		if err := RemoveStale(path); err != nil {
			return nil, err
		}
		l, err := listen(path)
		if err == nil {
			return l, nil
		}
		if !errors.Is(err, syscall.EADDRINUSE) || tries == listenTries {
			return nil, err
		}
	}
}

// listenTries allows for a Front that takes the path just before Listen does.
const listenTries = 3

// A listener is a socket that a Front may move. Close removes only its own file.
type listener struct {
	*net.UnixListener
	path   string
	file   fs.FileInfo
	remove sync.Once
}

func listen(path string) (*listener, error) {
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	if err != nil {
		return nil, err
	}
	file, err := os.Lstat(path)
	if err := errors.Join(err, os.Chmod(path, 0o600)); err != nil {
		l.Close()
		return nil, err
	}
	l.SetUnlinkOnClose(false)
	return &listener{UnixListener: l, path: path, file: file}, nil
}

// inPlace reports whether the socket is at its path.
func (l *listener) inPlace() bool {
	there, err := os.Lstat(l.path)
	return err == nil && os.SameFile(there, l.file)
}

func (l *listener) Close() error {
	l.remove.Do(func() { // once, because a later file may have the same inode
		if l.inPlace() {
			_ = os.Remove(l.path)
		}
	})
	return l.UnixListener.Close()
}

// Answers reports whether a process listens at a socket.
func Answers(path string) bool {
	conn, err := net.Dial("unix", path) // never blocks
	if err != nil {
		return errors.Is(err, syscall.EAGAIN) // the listener's backlog is full
	}
	_ = conn.Close()
	return true
}

// RemoveStale removes a socket on which no process listens, because dockerd would wait for it.
func RemoveStale(path string) error {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case info.Mode()&fs.ModeSocket == 0:
		return fmt.Errorf("%s is not a socket: remove it, or choose another path", path)
	case Answers(path):
		return nil
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Run serves the sockets until ctx ends, and removes them. It returns when all calls have finished.
func (s *Server) Run(ctx context.Context, sockets ...net.Listener) error {
	defer s.calls.Wait()
	srv := &http.Server{Handler: s.routes(), ReadTimeout: Timeout}
	srv.SetKeepAlivesEnabled(false) // dockerd would keep a connection that bypasses a later Front
	return run(ctx, srv, s.log, sockets...)
}

// run serves until ctx ends or a socket fails. It then closes the sockets, which removes them, and all connections.
func run(ctx context.Context, srv *http.Server, log *slog.Logger, sockets ...net.Listener) error {
	srv.ReadHeaderTimeout, srv.ErrorLog = Timeout, slog.NewLogLogger(log.Handler(), slog.LevelDebug)
	srv.BaseContext = func(net.Listener) context.Context { return ctx }
	all, serving := errgroup.WithContext(ctx)
	for _, l := range sockets {
		all.Go(func() error { return srv.Serve(l) })
	}
	<-serving.Done()
	shutDown(srv)
	if err := all.Wait(); ctx.Err() == nil {
		return err
	}
	return nil
}

// shutDown closes a server whose requests have been cancelled. It lets their answers go out first.
func shutDown(srv *http.Server) {
	ctx, cancel := context.WithTimeout(context.Background(), margin)
	defer cancel()
	_ = srv.Shutdown(ctx) // Close ends what is left
	_ = srv.Close()
}

// A call is a request of dockerd.
type call struct {
	method string
	body   []byte
}

func readCall(w http.ResponseWriter, r *http.Request) (call, error) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequest))
	if err != nil {
		err = fmt.Errorf("unreadable request: %w", err)
	}
	return call{r.URL.Path, body}, err
}

// decode stores the call's arguments in req.
func (c call) decode(req any) error {
	if len(c.body) == 0 {
		return errInterrupted
	}
	if err := json.Unmarshal(c.body, req); err != nil {
		return fmt.Errorf("unreadable request: %w", err)
	}
	return nil
}

// fixed registers a method whose reply is always the same.
func fixed(mux *http.ServeMux, method string, reply any) {
	mux.HandleFunc("POST /"+method, func(w http.ResponseWriter, r *http.Request) {
		_, _ = readCall(w, r) // otherwise the connection may close while the client is writing
		answer(w, reply)
	})
}

// serve returns the handler for a method. It answers within Timeout even if the method does not return.
func serve[Request, Reply any](s *Server, do func(context.Context, Request) (Reply, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var req Request
		c, err := readCall(w, r)
		if err == nil {
			err = c.decode(&req)
		}
		if err != nil {
			s.Refused()
			c.unanswered(w, s.log, err)
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), Timeout-margin)
		type result struct {
			reply Reply
			err   error
		}
		done := make(chan result, 1)
		s.calls.Go(func() {
			defer cancel()
			reply, err := do(ctx, req)
			done <- result{reply, err}
		})
		var got result
		began := time.Now()
		defer func() { s.log.Debug("dockerd asked", "what", r.URL.Path, "took", time.Since(began)) }()
		select {
		case got = <-done:
		case <-time.After(Timeout - margin/2):
			got.err = context.DeadlineExceeded
		}
		if got.err != nil || r.Context().Err() != nil {
			s.Refused()
		}
		switch {
		case got.err == nil:
			answer(w, got.reply)
		case errors.Is(got.err, context.Canceled):
			c.unanswered(w, s.log, fmt.Errorf("%s the time before it stopped or Docker gave up; try again (%w)", TextSlow, got.err))
		case errors.Is(got.err, context.DeadlineExceeded):
			c.unanswered(w, s.log, fmt.Errorf("%s %v; try again, and see 'weave status' (%w)", TextSlow, Timeout, got.err))
		default:
			c.refuse(w, s.log, got.err)
		}
	}
}

func answer(w http.ResponseWriter, reply any) {
	w.Header().Set("Content-Type", contentType)
	_ = json.NewEncoder(w).Encode(reply) // fails only if the client has gone
}

// refuse sends an error under both keys that dockerd reads: Err for network drivers and Error for IPAM drivers.
func (c call) refuse(w http.ResponseWriter, log *slog.Logger, err error) {
	log.Info("refused a request of dockerd", "what", c.method, "err", err)
	answer(w, map[string]string{"Err": err.Error(), "Error": err.Error()})
}
