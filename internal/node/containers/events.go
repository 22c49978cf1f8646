package containers

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/shim"
)

const (
	attachRetryMin = 2 * time.Second // Weave Net's
	attachRetryFor = time.Minute
	vanishFor      = 2 * time.Second // how long a namespace may outlive its container
	vanishPoll     = 10 * time.Millisecond
)

// Engines follows container engines and attaches their containers. It works on one container one step at a time; a newer event cancels the
// work on an older one.
type Engines struct {
	cs      *Containers
	log     *slog.Logger
	pending atomic.Pointer[shim.Pending] // nil: no container has a shim
	running sync.WaitGroup               // of work
	base    context.Context

	mu   sync.Mutex
	work map[string]*work // the latest about each container, while it is under way

	refused refusals
}

// work is something under way about a container.
type work struct {
	change runtime.Change
	cancel context.CancelFunc
	done   chan struct{}
	err    error // once done
}

// NewEngines has cs attach what engines tell of.
func NewEngines(cs *Containers) *Engines {
	return &Engines{cs: cs, log: cs.Log.With("part", "containers"), base: context.Background(), work: map[string]*work{}}
}

// Run follows all engines until ctx ends, and waits for what is under way.
func (es *Engines) Run(ctx context.Context) error {
	es.mu.Lock()
	es.base = ctx
	es.mu.Unlock()
	var loops sync.WaitGroup
	for _, l := range es.cs.engines {
		loops.Go(func() { l.run(ctx, es) })
	}
	loops.Wait()
	<-ctx.Done()
	es.mu.Lock()
	wait := es.running.Wait // begin begins nothing from here on
	es.mu.Unlock()
	wait()
	if p := es.pending.Load(); p != nil {
		_ = p.Close()
	}
	return nil
}

// Abandon lets containers of the proxy start without us: weave leaves this host. It comes when Run has ended.
func (es *Engines) Abandon() {
	if err := shim.Release(es.cs.Cfg.Paths.State); err != nil {
		es.log.Warn("containers of the proxy will wait in vain before they start", "err", err)
	}
}

// event begins what an event calls for.
func (es *Engines) event(l *engine, ev runtime.Event) {
	switch ev.Change {
	case runtime.Started, runtime.Connected: // the latter comes before a start too, which must not take it for its own work
		es.begin(ev.ID, ev.Change, func(ctx context.Context) error { return es.started(ctx, l, ev.ID) })
	case runtime.Renamed: // beside the other work, which the next event cancels: only this event has the old name
		es.running.Go(func() {
			if w := es.latest(ev.ID); w != nil { // it may still register the old name
				<-w.done
			}
			es.cs.followRename(es.base, l, ev.ID, ev.OldName)
		})
	case runtime.NetworksChanged:
		if nets := es.cs.networks.Load(); nets != nil {
			nets.Poke()
		}
	case runtime.Died:
		es.begin(ev.ID, runtime.Died, func(ctx context.Context) error { return es.died(ctx, l, ev.ID) })
	case runtime.Removed:
		es.begin(ev.ID, runtime.Removed, func(ctx context.Context) error { return es.removed(ctx, ev.ID) })
	}
}

// begin starts work about a container, after that which is under way: the same
// work is joined, other work cut short.
func (es *Engines) begin(id string, change runtime.Change, do func(context.Context) error) *work {
	es.mu.Lock()
	defer es.mu.Unlock()
	if err := es.base.Err(); err != nil {
		over := &work{change: change, cancel: func() {}, done: make(chan struct{}), err: err}
		close(over.done)
		return over
	}
	before := es.work[id]
	if before != nil && before.change == change && change != runtime.Connected { // that may be about another network
		return before
	}
	if before != nil {
		before.cancel()
	}
	ctx, cancel := context.WithCancel(es.base)
	w := &work{change: change, cancel: cancel, done: make(chan struct{})}
	es.work[id] = w
	es.running.Go(func() {
		defer cancel()
		if before != nil {
			<-before.done
		}
		w.err = do(ctx)
		es.mu.Lock()
		if es.work[id] == w {
			delete(es.work, id)
		}
		es.mu.Unlock()
		close(w.done)
	})
	return w
}

// latest is the work about a container that is under way.
func (es *Engines) latest(id string) *work {
	es.mu.Lock()
	defer es.mu.Unlock()
	return es.work[id]
}

// Attach implements proxy.Network: it returns when a container that runs is
// attached, or why it cannot be. It takes part in what its events have begun.
func (es *Engines) Attach(ctx context.Context, ref string) error {
	l := es.cs.engine(config.EngineDocker)
	if l == nil {
		return nil
	}
	c, err := l.edge.Inspect(ctx, ref)
	if errors.Is(err, runtime.ErrNoContainer) {
		return es.refused.of(ref)
	}
	if err != nil {
		return err
	}
	id := c.ID
	w := es.begin(id, runtime.Started, func(ctx context.Context) error { return es.started(ctx, l, id) })
	for w != nil {
		select {
		case <-w.done:
		case <-ctx.Done():
			return ctx.Err()
		}
		if !errors.Is(w.err, context.Canceled) {
			return w.err
		}
		if w = es.latest(id); w == nil { // an event cut it short, or the daemon ends
			return es.base.Err()
		}
	}
	return nil
}

// Interface implements proxy.Network: what an attached container has.
func (es *Engines) Interface(_ context.Context, id string) (net.HardwareAddr, []netip.Prefix, error) {
	r, ok := es.cs.recall(id)
	if !ok || len(r.Places) == 0 {
		return nil, nil, runtime.ErrNoContainer
	}
	return net.HardwareAddr(r.MAC[:]), r.Places.Addresses(), nil
}

// started attaches a container that runs, if it is to be. Where that fails, one
// that waits for it is killed, so that its engine may try again.
func (es *Engines) started(ctx context.Context, l *engine, id string) error {
	c, err := l.edge.Inspect(ctx, id)
	if errors.Is(err, runtime.ErrNoContainer) || (err == nil && !c.Running) {
		return es.refused.of(id) // an event may have been quicker than who waits for us
	}
	if err != nil {
		if ctx.Err() != nil {
			return err
		}
		es.log.Warn("a container cannot be looked at", "id", id, "err", err)
		return err
	}
	es.refused.note(id, nil)
	err = es.joinStarted(ctx, c)
	switch {
	case err == nil || ctx.Err() != nil:
	case es.overNow(ctx, l, c): // attached by an event before, it may have done its work since
		return ctx.Err()
	case c.Shimmed():
		es.log.Warn("a container cannot be attached, and is killed: it waits for the network", "container", c.Name, "id", id, "err", err)
		es.refused.note(id, err)
		if err := l.edge.Kill(ctx, id); err != nil && !errors.Is(err, runtime.ErrNoContainer) {
			es.log.Warn("a container cannot be killed", "container", c.Name, "id", id, "err", err)
		}
	default:
		es.log.Warn("a container cannot be attached", "container", c.Name, "id", id, "err", err)
	}
	return err
}

// overNow tells whether a container that was said to run has ended.
func (es *Engines) overNow(ctx context.Context, l *engine, c runtime.Container) bool {
	_, err := es.cs.Resolve(strconv.Itoa(c.PID))
	return errors.Is(err, netlink.ErrNoTarget) && stopped(ctx, l.edge, c.ID)
}

// stopped waits until an engine notices that a container's process has gone, or
// ctx ends. It returns false where the engine goes on saying that it runs.
func stopped(ctx context.Context, engine runtime.Engine, id string) bool {
	limited, cancel := context.WithTimeout(ctx, vanishFor)
	defer cancel()
	for {
		c, err := engine.Inspect(limited, id)
		if errors.Is(err, runtime.ErrNoContainer) || (err == nil && !c.Running) {
			return true
		}
		select {
		case <-limited.Done():
			return ctx.Err() != nil
		case <-time.After(vanishPoll):
		}
	}
}

// resync compares what runs with what is known, after a time in which nothing was
// told.
func (es *Engines) resync(ctx context.Context, l *engine, running []runtime.Container) {
	alive := map[string]bool{}
	for _, c := range running {
		alive[c.ID] = true
		es.begin(c.ID, runtime.Started, func(ctx context.Context) error { return es.insist(ctx, l, c) })
	}
	for _, id := range es.cs.of(l.Name) {
		if alive[id] {
			continue
		}
		es.begin(id, runtime.Died, func(ctx context.Context) error { return es.died(ctx, l, id) })
		if _, err := l.edge.Inspect(ctx, id); errors.Is(err, runtime.ErrNoContainer) {
			es.begin(id, runtime.Removed, func(ctx context.Context) error { return es.removed(ctx, id) })
		}
	}
}

// insist attaches a container that was found running, and goes on trying for a
// while: the network may not be complete yet.
func (es *Engines) insist(ctx context.Context, l *engine, c runtime.Container) error {
	wait, until := attachRetryMin, time.Now().Add(attachRetryFor)
	for {
		err := es.joinStarted(ctx, c)
		if err == nil || ctx.Err() != nil || time.Now().After(until) {
			return err
		}
		es.log.Warn("a container cannot be attached; trying again", "container", c.Name, "id", c.ID, "in", wait, "err", err)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(wait):
		}
		wait = wait * 3 / 2
		if now, err := l.edge.Inspect(ctx, c.ID); err == nil {
			c = now
		}
		if !c.Running {
			return nil
		}
	}
}

// died takes away a container's names, and its address as soon as its namespace
// is gone. A container that runs again already is attached again.
func (es *Engines) died(ctx context.Context, l *engine, id string) error {
	r, ok := es.cs.recall(id)
	if !ok {
		return nil
	}
	c, err := l.edge.Inspect(ctx, id)
	if err == nil && c.Running {
		return es.joinStarted(ctx, c)
	}
	es.cs.stopNames(ctx, id)
	if r.Ident != id {
		return nil // the namespace is another's
	}
	return es.vanish(ctx, id)
}

// vanish waits for a namespace to go: engines clear up after they have told.
func (es *Engines) vanish(ctx context.Context, ident string) error {
	until := time.Now().Add(vanishFor)
	for es.cs.Ports.Has(ident) {
		if _, err := es.cs.Reap(ctx, ident); err != nil {
			return err
		}
		if !es.cs.Ports.Has(ident) || time.Now().After(until) {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(vanishPoll):
		}
	}
	return nil
}

// removed forgets a container for good: its addresses are free at once.
func (es *Engines) removed(ctx context.Context, id string) error {
	r, ok := es.cs.recall(id)
	if !ok {
		return nil
	}
	es.cs.Names.UnregisterNames(ctx, id, nil)
	es.cs.forget(id)
	if r.Ident != id || es.cs.Addresses == nil {
		return nil
	}
	if err := es.vanish(ctx, id); err != nil || es.cs.Ports.Has(id) {
		return err
	}
	_ = es.cs.Addresses.Release(ctx, id, false) // fails only as ctx ends
	return nil
}

// Shortage implements proxy.Network: why a container that starts would wait for an
// address; "" if that is not known to be so.
func (es *Engines) Shortage(ctx context.Context) string {
	if es.cs.Addresses == nil {
		return ""
	}
	return es.cs.Addresses.Shortage(ctx)
}
