package docker

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"time"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime/plugin"
)

// The pause before another attempt to listen doubles from reopenMin to reopenMax.
const (
	reopenMin = time.Second
	reopenMax = 30 * time.Second
)

// reopen calls open after each pause. It reports whether that has succeeded before ctx ends.
func reopen(ctx context.Context, open func() error) bool {
	for pause := reopenMin; wait.Sleep(ctx, pause); pause = min(2*pause, reopenMax) {
		if open() == nil {
			return true
		}
	}
	return false
}

// A socket is the listener of a driver. While its path cannot be opened, that is a failure, and Accept keeps trying.
type socket struct {
	path string
	text string // of the failure
	log  *slog.Logger

	attempts context.Context
	giveUp   func()
	yielded  bool // see yield

	mu       sync.Mutex
	listener net.Listener // nil until it is open
}

// openSocket makes the first attempt to open a socket.
func openSocket(path string, log *slog.Logger, text string) *socket {
	s := &socket{path: path, text: text, log: log}
	s.attempts, s.giveUp = context.WithCancel(context.Background())
	_ = s.open() // Accept repeats it
	return s
}

func (s *socket) open() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.attempts.Err(); err != nil {
		return err
	}
	l, err := plugin.Listen(s.path)
	failure.Note(s.log, err, s.text, "socket", s.path)
	s.listener = l
	return err
}

// yield leaves a path that is taken to its owner for good. The host's second daemon would otherwise get it when the first one restarts.
func (s *socket) yield() {
	s.yielded = true
	failure.Note(s.log, nil, s.text, "socket", s.path)
}

// opened returns the kernel's listener, or nil.
func (s *socket) opened() net.Listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.listener
}

func (s *socket) isOpen() bool { return s.opened() != nil }

// Accept implements net.Listener.
func (s *socket) Accept() (net.Conn, error) {
	if !s.isOpen() && s.yielded {
		<-s.attempts.Done()
	}
	if !s.isOpen() && !reopen(s.attempts, s.open) {
		return nil, net.ErrClosed
	}
	return s.opened().Accept()
}

// Addr implements net.Listener.
func (s *socket) Addr() net.Addr { return &net.UnixAddr{Net: "unix", Name: s.path} }

// Close implements net.Listener.
func (s *socket) Close() error {
	s.giveUp()
	if l := s.opened(); l != nil {
		return l.Close()
	}
	return nil
}
