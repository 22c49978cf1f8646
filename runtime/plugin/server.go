package plugin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

const (
	// Patience is how long dockerd waits for an answer at most.
	Patience = time.Second
	// startPatience is for what a container's start or restart needs: without it there is no container, and on a busy host a second is little.
	startPatience = 5 * time.Second
	// slack is what a driver does not have of that.
	slack = 100 * time.Millisecond

	maxRequest  = 1 << 20 // bytes
	contentType = "application/vnd.docker.plugins.v1.2+json"
)

// Server answers dockerd.
type Server struct {
	driver Driver
	log    *slog.Logger
	yield  func() // has it end, as there is a driver again; nil: it is the driver
	calls  sync.WaitGroup
}

// New makes a Server; it does nothing until Run.
func New(d Driver, log *slog.Logger) *Server {
	return &Server{driver: d, log: log}
}

// Listen opens a socket where dockerd looks for a driver. One that a daemon left behind is replaced, one at which somebody answers is not, unless that is
// StandIn.
func Listen(path string) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	if Answers(path) && !yields(path) {
		return nil, fmt.Errorf("another network driver answers at %s", path)
	}
	if err := RemoveStale(path); err != nil {
		return nil, err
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

// Answers reports whether a process listens at a socket.
func Answers(path string) bool {
	conn, err := net.Dial("unix", path) // never blocks
	if err != nil {
		return errors.Is(err, syscall.EAGAIN) // the listener's backlog is full
	}
	_ = conn.Close()
	return true
}

// RemoveStale removes a socket at which nobody listens: dockerd would wait there.
func RemoveStale(path string) error {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case info.Mode()&fs.ModeSocket == 0:
		return fmt.Errorf("%s is no socket: remove it, or choose another path", path)
	case Answers(path):
		return nil
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Run serves the sockets until ctx ends, and removes them. It returns once no call is under way.
func (s *Server) Run(ctx context.Context, sockets ...net.Listener) error {
	srv := &http.Server{
		Handler: s.routes(), ReadHeaderTimeout: Patience, ReadTimeout: Patience,
		BaseContext: func(net.Listener) context.Context { return ctx }, ErrorLog: slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
	}
	ended := make(chan error, len(sockets))
	for _, l := range sockets {
		go func() { ended <- srv.Serve(l) }()
	}
	var err error
	select {
	case <-ctx.Done():
	case err = <-ended:
		ended <- err
	}
	_ = srv.Close() // which closes the sockets, and so removes them
	for range sockets {
		<-ended
	}
	s.calls.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// serve makes a handler of a method. dockerd gets an answer in time even if the method does not end.
func serve[Request, Reply any](s *Server, patience time.Duration, do func(context.Context, Request) (Reply, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var req Request
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequest)).Decode(&req); err != nil && r.ContentLength != 0 {
			refuse(w, fmt.Errorf("unreadable request: %w", err))
			return
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), patience-slack)
		stop := context.AfterFunc(r.Context(), cancel)
		type result struct {
			reply Reply
			err   error
		}
		done := make(chan result, 1)
		s.calls.Go(func() {
			defer cancel()
			defer stop()
			reply, err := do(ctx, req)
			done <- result{reply, err}
		})
		var got result
		began := time.Now()
		defer func() { s.log.Debug("dockerd asked", "what", r.URL.Path, "took", time.Since(began)) }()
		select {
		case got = <-done:
		case <-time.After(patience - slack/2):
			got.err = context.DeadlineExceeded
		}
		if errors.Is(got.err, context.DeadlineExceeded) || errors.Is(got.err, context.Canceled) {
			got.err = fmt.Errorf("weave could not do it within %v; try again, and see 'weave status' (%w)", patience, got.err)
		}
		if got.err != nil {
			s.log.Info("dockerd is refused something", "what", r.URL.Path, "err", got.err)
			refuse(w, got.err)
			return
		}
		answer(w, got.reply)
	}
}

func answer(w http.ResponseWriter, reply any) {
	w.Header().Set("Content-Type", contentType)
	_ = json.NewEncoder(w).Encode(reply) // who asked has gone
}

// refuse gives the reason under both of the names that dockerd knows: network drivers say Err, IPAM drivers Error.
func refuse(w http.ResponseWriter, err error) {
	answer(w, map[string]string{"Err": err.Error(), "Error": err.Error()})
}
