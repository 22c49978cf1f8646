package containers

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/ticker"
	"weave.example/weave/runtime"
)

const (
	engineRetryMin = 200 * time.Millisecond // after the engine went
	engineRetryMax = 5 * time.Second
	sshRetryMax    = time.Minute      // ssh servers ban clients whose logins fail often
	engineSteady   = 10 * time.Second // a connection that lasted so long was a good one
	listTimeout    = 30 * time.Second
	firstTimeout   = 15 * time.Second // from the launch to an engine's first answer
	lookTimeout    = 2 * time.Second  // a user waits for it
)

// engine is one engine, which we follow, for ever: it comes and goes as it likes.
//
//	away --Watch tells Watching--> connected (List, then events) --Watch ends--> away
type engine struct {
	config.Engine
	endpoint string
	auto     bool // nobody asked for it by name
	rootless bool // so are we
	quiet    bool // until it answers for the first time
	edge     runtime.Engine
	log      *slog.Logger
	state    atomic.Pointer[engineState]
	opened   time.Time
	first    sync.Once
	tried    chan struct{} // closed when the first attempt to reach it has ended, well or not
	endTry   func()
	reached  chan struct{} // closed when it answers for the first time
}

func newEngine(kind config.Engine, endpoint string, edge runtime.Engine, cfg config.Config, log *slog.Logger) *engine {
	l := &engine{
		Engine: kind, endpoint: endpoint, auto: cfg.Engines.Auto, rootless: cfg.Rootless, quiet: cfg.Engines.Auto, edge: edge,
		log: log.With("part", "engine", "engine", kind.Name), reached: make(chan struct{}), tried: make(chan struct{}), opened: time.Now(),
	}
	l.endTry = sync.OnceFunc(func() { close(l.tried) })
	l.state.Store(&engineState{reason: "not asked yet"})
	return l
}

// engineState is what is known of an engine.
type engineState struct {
	connected bool
	version   string
	reason    string // why it is not connected
}

// run tells to what happens until ctx ends.
func (l *engine) run(ctx context.Context, to *Engines) {
	wait, maxWait := engineRetryMin, engineRetryMax
	if l.overSSH() {
		maxWait = sshRetryMax
	}
	for {
		began := time.Now()
		err := l.watch(ctx, to)
		if ctx.Err() != nil {
			return
		}
		l.away(err)
		l.endTry()
		if time.Since(began) > engineSteady {
			wait = engineRetryMin
		}
		if wait == engineRetryMax && l.absent() { // before, it may be starting again
			l.appears(ctx)
			wait = engineRetryMin
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
		wait = min(wait*3/2, maxWait)
	}
}

func (l *engine) overSSH() bool { return strings.HasPrefix(l.endpoint, "ssh://") }

// absent tells that nothing is at the engine's socket.
func (l *engine) absent() bool {
	path, isUnix := strings.CutPrefix(l.endpoint, "unix://")
	return isUnix && ticker.FileAt(path) == ticker.File{}
}

// appears waits for the socket of an engine that is not installed, perhaps, or not started.
func (l *engine) appears(ctx context.Context) {
	for range ticker.Every(ctx, engineRetryMax) {
		if !l.absent() {
			return
		}
	}
}

// away notes that the engine cannot be reached; the first time, and when the reason changes, in the log too.
func (l *engine) away(err error) {
	if err == nil {
		err = errors.New("the engine closed the connection")
	}
	was := l.state.Load()
	if was.connected || (!l.quiet && was.reason != err.Error()) {
		l.log.Warn("container engine is not reachable; trying again", "endpoint", l.endpoint, "err", err)
	}
	l.state.Store(&engineState{version: was.version, reason: err.Error()})
}

// watch hands on what happens until the engine goes.
func (l *engine) watch(ctx context.Context, to *Engines) error {
	if err := foreign(l.endpoint, l.rootless); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	events := make(chan runtime.Event, 64)
	failed := make(chan error, 1)
	go func() { failed <- l.edge.Watch(ctx, events) }()
	defer func() { cancel(); drain(events, failed) }()
	for {
		select {
		case ev := <-events:
			if err := l.take(ctx, to, ev); err != nil {
				return err
			}
		case err := <-failed:
			failed <- err // for drain
			for len(events) > 0 {
				if err := l.take(ctx, to, <-events); err != nil {
					return err
				}
			}
			return err
		}
	}
}

// drain waits for a Watch to end.
func drain(events <-chan runtime.Event, failed <-chan error) {
	for {
		select {
		case <-events:
		case <-failed:
			return
		}
	}
}

func (l *engine) take(ctx context.Context, to *Engines, ev runtime.Event) error {
	if ev.Change != runtime.Watching {
		to.event(l, ev)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	running, err := l.edge.List(ctx)
	if err != nil {
		return fmt.Errorf("list containers: %w", err)
	}
	l.first.Do(func() { close(l.reached) })
	l.state.Store(&engineState{connected: true, version: ev.ID})
	l.endTry()
	l.quiet = false
	l.log.Info("container engine is reachable", "endpoint", l.endpoint, "version", ev.ID, "containers", len(running))
	to.resync(ctx, l, running)
	return nil
}

// awaitState returns the engine's state. Right after a launch it waits for the engine's first answer.
func (l *engine) awaitState(ctx context.Context) *engineState {
	select {
	case <-l.tried:
	case <-ctx.Done():
	case <-time.After(time.Until(l.opened.Add(firstTimeout))):
	}
	return l.state.Load()
}

// inspect asks an engine that answers.
func (l *engine) inspect(ctx context.Context, ref string) (runtime.Container, error) {
	if s := l.state.Load(); !s.connected {
		return runtime.Container{}, fmt.Errorf("%s is not reachable: %s", l.Name, s.reason)
	}
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	return l.edge.Inspect(ctx, ref)
}

// Report is what status and report show; nil where there is nothing to show.
func (cs *Containers) Report() *api.Runtime {
	var out api.Runtime
	for _, l := range cs.engines {
		s := l.state.Load()
		if l.quietYet(s) {
			continue
		}
		out.Engines = append(out.Engines, api.Engine{
			Name: l.Name, Endpoint: l.endpoint, Connected: s.connected, Version: s.version, Reason: s.reason,
		})
	}
	if len(out.Engines) == 0 {
		return nil
	}
	return &out
}

// quietYet tells of an engine that nobody asked for and that never answered.
func (l *engine) quietYet(s *engineState) bool {
	return l.auto && s.version == "" && !s.connected
}

// foreign tells why a user's daemon has no use for an engine that runs as somebody
// else: it cannot enter that engine's containers. nil = it has.
func foreign(endpoint string, rootless bool) error {
	path, isUnix := strings.CutPrefix(endpoint, "unix://")
	if !rootless || !isUnix {
		return nil
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil // who connects says what is wrong
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && int(st.Uid) != os.Geteuid() {
		return fmt.Errorf("%s is another user's engine, whose containers only root's weave can attach", path)
	}
	return nil
}
