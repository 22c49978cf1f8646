package plugin

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/peercred"
	"weave.example/weave/internal/util/proc"
)

const (
	// StallTimeout is how long a suspended driver may take for a call that needs no work before it counts as stalled. Any other gets Timeout.
	StallTimeout = 2 * time.Second
	// claimInterval is how often a Front checks that the socket is still its own.
	claimInterval = 500 * time.Millisecond
	// maxMissed limits the removals that a Front keeps for a stalled driver.
	maxMissed = 4096
)

// removals lists the methods that a stand-in confirms without the driver.
var removals = map[string]bool{
	"/IpamDriver.ReleasePool": true, "/IpamDriver.ReleaseAddress": true,
	"/NetworkDriver.DeleteNetwork": true, "/NetworkDriver.DeleteEndpoint": true, "/NetworkDriver.Leave": true,
}

// A Front holds a driver's socket for as long as dockerd runs. It forwards requests to the driver, and answers like StandIn while the
// driver is missing or stalled.
//
// The driver need not know of it. A Front yields the socket as a stand-in does, lets the driver listen, and then moves the driver's socket
// aside.
type Front struct {
	path, behind string
	log          *slog.Logger
	client       *http.Client
	absent       http.Handler
	stalled      http.Handler
	yield        chan struct{}
	running      func() bool // reports whether the driver's process may be at work

	moving sync.RWMutex // held while the driver's socket is between two names

	mu     sync.Mutex
	probe  *probe // in progress, or nil
	missed []call // removals that the stalled driver has not seen
}

// A probe is one test of whether the driver answers.
type probe struct {
	began time.Time
	done  chan struct{}
	err   error // valid once done is closed
}

// endsWithin waits until the probe has ended or has lasted for limit. It reports whether it has ended.
func (p *probe) endsWithin(limit time.Duration) bool {
	select {
	case <-p.done:
		return true
	case <-time.After(limit - time.Since(p.began)):
		return false
	}
}

// NewFront returns a Front for the socket at path. It does nothing until Run.
func NewFront(path string, log *slog.Logger) *Front {
	f := &Front{
		path: path, behind: filepath.Join(filepath.Dir(path), ".weave", filepath.Base(path)), // dockerd does not look there
		log: log, absent: New(absent{ErrAbsent}, log).routes(), stalled: New(absent{errStalled}, log).routes(), yield: make(chan struct{}, 1),
	}
	f.running = func() bool { return runs(f.behind) }
	f.client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		f.moving.RLock()
		defer f.moving.RUnlock()
		return new(net.Dialer).DialContext(ctx, "unix", f.behind)
	}}}
	return f
}

// HasDriver reports whether a driver listens behind the Front.
func (f *Front) HasDriver() bool { return Answers(f.behind) }

// Run serves until ctx ends, and then gives the socket back to the driver. It calls listening whenever it has taken the socket.
func (f *Front) Run(ctx context.Context, listening func()) error {
	srv := &http.Server{
		Handler: http.HandlerFunc(f.serve), ReadHeaderTimeout: Timeout, ErrorLog: slog.NewLogLogger(f.log.Handler(), slog.LevelDebug),
		BaseContext: func(net.Listener) context.Context { return ctx },
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	defer shutDown(srv)
	for ctx.Err() == nil {
		l, err := f.claim()
		if err != nil {
			return err
		}
		serving.Go(func() { _ = srv.Serve(l) }) // it ends when l is closed
		listening()
		yielded := f.hold(ctx, l)
		if ctx.Err() != nil && l.inPlace() && f.HasDriver() {
			return os.Rename(f.behind, f.path)
		}
		_ = l.Close()
		for limit := time.Now().Add(yieldTimeout); yielded && ctx.Err() == nil && !Answers(f.path) && time.Now().Before(limit); {
			time.Sleep(yieldPoll)
		}
	}
	return nil
}

// hold waits until ctx ends, l is no longer at its path, or a driver asks for the path. It reports whether a driver has asked.
func (f *Front) hold(ctx context.Context, l *listener) bool {
	tick := time.NewTicker(claimInterval)
	defer tick.Stop()
	for l.inPlace() {
		select {
		case <-ctx.Done():
			return false
		case <-f.yield:
			return true
		case <-tick.C:
		}
	}
	return false
}

// claim listens at the path. A driver that listens there moves behind the Front, without a moment in which dockerd finds no socket.
func (f *Front) claim() (*listener, error) {
	f.moving.Lock()
	defer f.moving.Unlock()
	spare := f.behind + "~"
	if err := os.MkdirAll(filepath.Dir(spare), 0o755); err != nil {
		return nil, err
	}
	_ = os.Remove(spare) // a killed Front may have left it
	l, err := listen(spare)
	if err != nil {
		return nil, err
	}
	l.path = f.path
	for {
		if err = unix.Renameat2(unix.AT_FDCWD, spare, unix.AT_FDCWD, f.path, unix.RENAME_NOREPLACE); errors.Is(err, fs.ErrExist) {
			if err = unix.Renameat2(unix.AT_FDCWD, spare, unix.AT_FDCWD, f.path, unix.RENAME_EXCHANGE); errors.Is(err, fs.ErrNotExist) {
				continue // its owner has just removed it
			}
			if err == nil && (Answers(spare) || !f.HasDriver()) { // a killed Front leaves a stale socket before a live driver
				err = os.Rename(spare, f.behind)
			}
		}
		if err != nil {
			_ = l.Close()
			return nil, &fs.PathError{Op: "take over", Path: f.path, Err: err}
		}
		return l, nil
	}
}

func (f *Front) serve(w http.ResponseWriter, r *http.Request) {
	c, err := readCall(w, r)
	if err != nil {
		c.unanswered(w, f.log, err)
		return
	}
	if c.method == yieldPath {
		f.serveYield(w)
		return
	}
	standIn := f.absent
	switch err := f.awaitDriver(r.Context(), c); {
	case errors.Is(err, errStalled):
		standIn = f.stalled
	case err == nil:
		ctx, cancel := context.WithTimeout(r.Context(), Timeout)
		defer cancel()
		if c.forward(ctx, f.client, w) == nil {
			return
		}
		if ctx.Err() != nil {
			standIn = f.stalled
		}
	}
	r.Body = io.NopCloser(bytes.NewReader(c.body))
	standIn.ServeHTTP(w, r)
}

// serveYield lets a new driver have the socket, unless the one behind the Front keeps it.
func (f *Front) serveYield(w http.ResponseWriter) {
	if f.HasDriver() && !yields(f.behind) {
		w.WriteHeader(http.StatusConflict)
		return
	}
	select {
	case f.yield <- struct{}{}:
	default:
	}
	w.WriteHeader(http.StatusAccepted)
}

// awaitDriver returns nil if the driver answers. All requests share one probe, so a stall delays dockerd once. If c is a removal that a
// stalled driver misses, the driver gets it when it goes on.
func (f *Front) awaitDriver(ctx context.Context, c call) error {
	f.mu.Lock()
	if f.probe == nil {
		f.probe = &probe{began: time.Now(), done: make(chan struct{})}
		go f.runProbe(context.WithoutCancel(ctx), f.probe)
	}
	p := f.probe
	f.mu.Unlock()
	for limit := StallTimeout; !p.endsWithin(limit) && limit < Timeout && f.running(); {
		limit = min(limit+StallTimeout, Timeout)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.probe != p {
		return p.err
	}
	if removals[c.method] && len(f.missed) < maxMissed {
		f.missed = append(f.missed, c)
	}
	return errStalled
}

// runs reports whether the process that listens at a socket exists and is not suspended. It reports false if it cannot tell.
func runs(path string) bool {
	conn, err := net.Dial("unix", path) // fails at once if the backlog is full
	if err != nil {
		return false
	}
	defer conn.Close()
	cred, err := peercred.Of(conn)
	if err != nil {
		return false
	}
	state := proc.Of(int(cred.Pid)).Stat().State
	return state != "" && state != "T" && state != "t" // T is a signal's stop, and t a debugger's
}

// runProbe waits until the driver has answered and has seen the missed removals, or is gone. A new driver finds out about them by itself.
func (f *Front) runProbe(ctx context.Context, p *probe) {
	for next := (call{method: "/Plugin.Activate"}); ; {
		_, _, err := next.ask(ctx, f.client)
		f.mu.Lock()
		if err != nil || len(f.missed) == 0 {
			p.err, f.probe, f.missed = err, nil, nil
			f.mu.Unlock()
			close(p.done)
			return
		}
		next, f.missed = f.missed[0], f.missed[1:]
		f.mu.Unlock()
	}
}
