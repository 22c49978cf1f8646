package inventory

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/ticker"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/plugin"
)

const (
	engineRetryMin = 200 * time.Millisecond // first delay after the connection was lost
	engineRetryMax = 5 * time.Second
	sshRetryMax    = time.Minute      // ssh servers ban clients whose logins fail often
	engineSteady   = 10 * time.Second // a connection that lasts this long resets the delay
	listTimeout    = 30 * time.Second
	firstTimeout   = 15 * time.Second // from the launch to an engine's first response
	connectPoll    = 10 * time.Millisecond
	InspectTimeout = 2 * time.Second // short, because a user is waiting
)

// An Engine tracks one container engine. It reconnects forever, because the engine may stop and start at any time.
//
//	disconnected --Watching event--> connected (List, then events) --Watch returns--> disconnected
type Engine struct {
	config.Engine
	endpoint string
	auto     bool // named neither in --runtime nor by its endpoint
	rootless bool // this daemon runs without root
	quiet    bool // log no failures before the first connection
	client   runtime.Engine
	log      *slog.Logger
	state    atomic.Pointer[engineState]
	answers  atomic.Pointer[sync.Map] // of Recall since the last event, by reference
	services services
	opened   time.Time
	tried    chan struct{} // closed when the first attempt to connect has ended
	reached  chan struct{} // closed at the first successful connection
	wake     chan struct{} // ends the wait before the next attempt to connect

	markTried, markReached func() // close these channels once
}

// NewEngine returns an Engine that is not connected yet.
func NewEngine(kind config.Engine, endpoint string, client runtime.Engine, cfg config.Config, log *slog.Logger) *Engine {
	auto := cfg.Engines.Auto && !slices.Contains(cfg.Engines.Named, kind.Name)
	e := &Engine{
		Engine: kind, endpoint: endpoint, auto: auto, rootless: cfg.Rootless, quiet: auto, client: client,
		log: log.With("part", "engine", "engine", kind.Name), reached: make(chan struct{}), tried: make(chan struct{}), opened: time.Now(),
		wake: make(chan struct{}, 1),
	}
	e.markTried = sync.OnceFunc(func() { close(e.tried) })
	e.markReached = sync.OnceFunc(func() { close(e.reached) })
	e.state.Store(&engineState{reason: "not asked yet"})
	e.answers.Store(new(sync.Map))
	return e
}

// engineState is a snapshot of an engine's connection.
type engineState struct {
	connected bool
	version   string
	reason    string // why it is not connected
	optional  bool   // its service does not run, and containers join without it
}

// An EngineHandler follows an engine. Its methods are called one at a time.
type EngineHandler interface {
	// Event is called with each event. It must not block.
	Event(*Engine, runtime.Event)
	// Listed is called with the running containers after the event runtime.Watching.
	Listed(context.Context, *Engine, []runtime.Container)
	// Lost is called when a connection has ended or failed.
	Lost(context.Context, *Engine)
}

// Follow passes the engine's events to h until ctx ends.
func (e *Engine) Follow(ctx context.Context, h EngineHandler) {
	pause := engineRetryMin
	maxPause := engineRetryMax
	if e.overSSH() {
		maxPause = sshRetryMax
	}
	for {
		began := time.Now()
		err := e.watch(ctx, h)
		if ctx.Err() != nil {
			return
		}
		e.disconnected(err)
		h.Lost(ctx, e)
		e.markTried()
		if time.Since(began) > engineSteady {
			pause = engineRetryMin
		}
		if pause == engineRetryMax && e.absent() { // only after the quick retries, because it may be restarting
			e.awaitSocket(ctx)
			pause = engineRetryMin
		}
		select {
		case <-ctx.Done():
			return
		case <-e.wake:
		case <-time.After(pause):
		}
		pause = min(pause*3/2, maxPause)
	}
}

// Client returns the engine's client.
func (e *Engine) Client() runtime.Engine { return e.client }

// Connected reports whether the engine answers. A nil Engine does not.
func (e *Engine) Connected() bool { return e != nil && e.state.Load().connected }

// Reason returns why the engine is not connected.
func (e *Engine) Reason() string { return e.state.Load().reason }

// Reached returns a channel that is closed once the engine has answered.
func (e *Engine) Reached() <-chan struct{} { return e.reached }

// Local reports whether the engine's endpoint is a unix socket.
func (e *Engine) Local() bool { return strings.HasPrefix(e.endpoint, "unix://") }

// Listens reports whether the engine's endpoint is a unix socket that accepts connections.
func (e *Engine) Listens() bool {
	return e.Local() && plugin.Answers(strings.TrimPrefix(e.endpoint, "unix://"))
}

func (e *Engine) overSSH() bool { return strings.HasPrefix(e.endpoint, "ssh://") }

// absent reports whether the engine's unix socket does not exist.
func (e *Engine) absent() bool {
	path, isUnix := strings.CutPrefix(e.endpoint, "unix://")
	return isUnix && ticker.FileAt(path) == ticker.File{}
}

// stopped reports whether nothing listens on the engine's unix socket. A service may leave the socket's file behind.
func (e *Engine) stopped() bool {
	path, isUnix := strings.CutPrefix(e.endpoint, "unix://")
	if !isUnix {
		return false
	}
	conn, err := net.Dial("unix", path) // never blocks
	if err == nil {
		_ = conn.Close()
	}
	return e.absent() || errors.Is(err, syscall.ECONNREFUSED)
}

// awaitSocket waits for the socket of an engine that is not installed or not started.
func (e *Engine) awaitSocket(ctx context.Context) {
	tick := time.NewTicker(engineRetryMax)
	defer tick.Stop()
	for e.absent() && ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-e.wake:
		case <-tick.C:
		}
	}
}

// ConnectNow cuts short the wait for an engine whose unix socket listens. It reports whether the engine is connected within limit.
func (e *Engine) ConnectNow(ctx context.Context, limit time.Duration) bool {
	was := e.state.Load()
	if was.connected || !e.Listens() {
		return was.connected
	}
	select {
	case e.wake <- struct{}{}:
	default:
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for e.state.Load() == was && wait.Sleep(ctx, connectPoll) { // every attempt ends with a new state
	}
	return e.state.Load().connected
}

// disconnected records that the engine is unreachable. It logs the first failure and each new reason.
func (e *Engine) disconnected(err error) {
	if err == nil {
		err = errors.New("the engine closed the connection")
	}
	was := e.state.Load()
	if e.NoService != nil && e.stopped() { // the usual way to run such an engine
		if was.connected {
			e.log.Info("container engine's service has stopped", "endpoint", e.endpoint)
		}
		e.state.Store(&engineState{optional: true, version: was.version, reason: "its service is not started; only 'weave attach NAME' needs it"})
		return
	}
	if was.connected || (!e.quiet && was.reason != err.Error()) {
		e.log.Warn("container engine is not reachable; trying again", "endpoint", e.endpoint, "err", err)
	}
	e.state.Store(&engineState{version: was.version, reason: err.Error()})
}

// watch passes on events until the connection is lost.
func (e *Engine) watch(ctx context.Context, h EngineHandler) error {
	if err := CheckOwner(e.endpoint, e.rootless); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	events := make(chan runtime.Event, 64)
	var lost error // valid once events is closed
	go func() {
		lost = e.client.Watch(ctx, events)
		close(events)
	}()
	defer func() {
		cancel()
		for range events { // wait for Watch
		}
	}()
	for ev := range events {
		e.answers.Store(new(sync.Map))
		e.services.notice(ev)
		h.Event(e, ev)
		if ev.Change != runtime.Watching {
			continue
		}
		if err := e.connected(ctx, h, ev.ID); err != nil {
			return err
		}
		// One damaged container can make this fail, which must not cut off those that run.
		_ = failure.Try(ctx, e.log, func() error { return e.services.load(ctx, e.client) },
			"cannot list the containers that do not run, so no project gets the services of another")
	}
	return lost
}

// connected records that the engine is reachable, and passes its running containers to h.
func (e *Engine) connected(ctx context.Context, h EngineHandler, version string) error {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	running, err := e.client.List(ctx)
	if err != nil {
		return fmt.Errorf("list containers: %w", err)
	}
	e.markReached()
	e.state.Store(&engineState{connected: true, version: version})
	e.markTried()
	e.quiet = false
	e.log.Info("container engine is reachable", "endpoint", e.endpoint, "version", version, "containers", len(running))
	h.Listed(ctx, e, running)
	return nil
}

// AwaitAttempt waits until the first attempt to connect has ended, if the launch was recent.
func (e *Engine) AwaitAttempt(ctx context.Context) {
	select {
	case <-e.tried:
	case <-ctx.Done():
	case <-time.After(time.Until(e.opened.Add(firstTimeout))):
	}
}

// Inspect inspects a container with a short timeout. It fails at once if the engine is not connected.
func (e *Engine) Inspect(ctx context.Context, ref string) (runtime.Container, error) {
	if s := e.state.Load(); !s.connected {
		return runtime.Container{}, fmt.Errorf("%s is not reachable: %s", e.Name, s.reason)
	}
	ctx, cancel := context.WithTimeout(ctx, InspectTimeout)
	defer cancel()
	return e.client.Inspect(ctx, ref)
}

// Recall is like Inspect, but repeats the engine's answer until its next event. It is for periodic lookups, because a service may log
// each request.
func (e *Engine) Recall(ctx context.Context, ref string) (runtime.Container, error) {
	type answer struct {
		container runtime.Container
		err       error
	}
	answers := e.answers.Load() // first, so that an event during the request discards its answer
	if had, ok := answers.Load(ref); ok && e.state.Load().connected {
		return had.(answer).container, had.(answer).err
	}
	c, err := e.Inspect(ctx, ref)
	if err == nil || errors.Is(err, runtime.ErrNoContainer) {
		answers.Store(ref, answer{c, err})
	}
	return c, err
}

// hidden reports whether the engine was not requested by name and has never answered.
func (e *Engine) hidden(s *engineState) bool {
	return e.auto && s.version == "" && !s.connected
}

// CheckOwner returns an error if this daemon has no root and the engine's socket belongs to another user. The daemon could not enter
// that engine's containers.
func CheckOwner(endpoint string, rootless bool) error {
	path, isUnix := strings.CutPrefix(endpoint, "unix://")
	if !rootless || !isUnix {
		return nil
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil // connecting will report the problem
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && int(st.Uid) != os.Geteuid() {
		return fmt.Errorf("%s is another user's engine, whose containers only root's weave can attach", path)
	}
	return nil
}

// Expected reports whether the user may have containers in the engine.
func (e *Engine) Expected() bool { return !e.hidden(e.state.Load()) || e.installed() }

// installed reports whether the engine is installed and can run containers without its service.
func (e *Engine) installed() bool {
	if e.NoService == nil {
		return false
	}
	_, err := exec.LookPath(e.Name)
	return err == nil
}

// Advice explains to the user why the container ref cannot be looked up while the engine's service is not connected.
func (e *Engine) Advice(ref string) string {
	if e.overSSH() { // the login may have failed while the service is up
		return fmt.Sprintf("%s is not reachable: %s", e.Name, e.Reason())
	}
	return e.NoService(e.endpoint, ref, e.rootless)
}
