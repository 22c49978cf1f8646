package containers

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"weave.example/weave/internal/store"
	"weave.example/weave/internal/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

const (
	attachRetryMin     = 2 * time.Second // as in Weave Net
	attachRetryTimeout = time.Minute
	vanishTimeout      = 2 * time.Second // how long a namespace may outlive its container
	vanishPoll         = 10 * time.Millisecond
)

// Engines follows the container engines and attaches their containers. It runs one job per container at a time. A newer event cancels the
// job of an older one.
type Engines struct {
	cs      *Containers
	log     *slog.Logger
	running sync.WaitGroup // counts jobs
	base    context.Context

	mu   sync.Mutex
	jobs map[string]*job // the latest unfinished job of each container

	killed killReasons
}

// job is the handling of one event for one container.
type job struct {
	change runtime.Change
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid after done is closed
}

// NewEngines returns an Engines that attaches containers through cs.
func NewEngines(cs *Containers) *Engines {
	return &Engines{cs: cs, log: cs.Log.With("part", "containers"), base: context.Background(), jobs: map[string]*job{}}
}

// Run follows all engines until ctx ends, and then waits for running jobs.
func (es *Engines) Run(ctx context.Context) error {
	es.mu.Lock()
	es.base = ctx
	es.mu.Unlock()
	es.cs.nameUnnamed(ctx)
	var loops sync.WaitGroup
	loops.Go(func() { es.cs.followHealth(ctx) })
	loops.Go(func() { es.cs.followClaims(ctx) })
	loops.Go(func() { es.cs.reapClaims(ctx) })
	for _, e := range es.cs.engines {
		loops.Go(func() { e.run(ctx, es) })
	}
	loops.Wait()
	<-ctx.Done()
	es.mu.Lock()
	await := es.running.Wait // begin starts no more jobs from here on
	es.mu.Unlock()
	await()
	return nil
}

// event starts the job for an event.
func (es *Engines) event(e *Engine, ev runtime.Event) {
	switch ev.Change {
	case runtime.Started, runtime.Connected: // Connected also precedes Started, so the two must not share a job
		es.begin(ev.ID, ev.Change, func(ctx context.Context) error { return es.started(ctx, e, ev.ID) })
		es.cs.checkHealth(e, ev)
	case runtime.HealthChanged, runtime.Signalled:
		es.cs.checkHealth(e, ev)
	case runtime.Renamed: // not a job, which the next event would cancel: only this event has the old name
		es.running.Go(func() {
			if w := es.latest(ev.ID); w != nil { // it may still register the old name
				<-w.done
			}
			es.cs.followRename(es.base, e, ev.ID, ev.OldName)
		})
	case runtime.Died:
		es.begin(ev.ID, runtime.Died, func(ctx context.Context) error { return es.died(ctx, e, ev.ID) })
	case runtime.Removed:
		es.begin(ev.ID, runtime.Removed, func(ctx context.Context) error { return es.removed(ctx, e, ev.ID) })
	}
}

// begin starts a job for a container. If the container has a job for the same change, begin returns that one. Any other job is cancelled,
// and the new one waits for its end.
func (es *Engines) begin(id string, change runtime.Change, do func(context.Context) error) *job {
	es.mu.Lock()
	defer es.mu.Unlock()
	if err := es.base.Err(); err != nil {
		over := &job{change: change, cancel: func() {}, done: make(chan struct{}), err: err}
		close(over.done)
		return over
	}
	before := es.jobs[id]
	if before != nil && before.change == change && change != runtime.Connected { // two Connected events may concern different networks
		return before
	}
	if before != nil {
		before.cancel()
	}
	ctx, cancel := context.WithCancel(es.base)
	w := &job{change: change, cancel: cancel, done: make(chan struct{})}
	es.jobs[id] = w
	es.running.Go(func() {
		defer cancel()
		if before != nil {
			<-before.done
		}
		w.err = do(ctx)
		es.cs.checkClaims()
		es.mu.Lock()
		if es.jobs[id] == w {
			delete(es.jobs, id)
		}
		es.mu.Unlock()
		close(w.done)
	})
	return w
}

// latest returns a container's unfinished job, or nil.
func (es *Engines) latest(id string) *job {
	es.mu.Lock()
	defer es.mu.Unlock()
	return es.jobs[id]
}

// Await returns when a running container is attached or has failed to attach. It shares the job that the container's events have started.
func (es *Engines) Await(ctx context.Context, e *Engine, ref string) error {
	c, err := e.client.Inspect(ctx, ref)
	if errors.Is(err, runtime.ErrNoContainer) {
		return es.killed.get(ref)
	}
	if err != nil {
		return err
	}
	w := es.begin(c.ID, runtime.Started, func(ctx context.Context) error { return es.started(ctx, e, c.ID) })
	for ; w != nil; w = es.latest(c.ID) {
		select {
		case <-w.done:
		case <-ctx.Done():
			return ctx.Err()
		}
		if !errors.Is(w.err, context.Canceled) {
			return w.err
		}
	}
	return es.base.Err() // an event cancelled the job, or the daemon is stopping
}

// started attaches a running container, if it asks for that. It retries while the disk is slow. After any other failure it kills a
// container that is waiting in the shim, which its engine then does not restart.
func (es *Engines) started(ctx context.Context, e *Engine, id string) error {
	c, err := e.client.Inspect(ctx, id)
	if errors.Is(err, runtime.ErrNoContainer) || (err == nil && !c.Running) {
		return es.killed.get(id) // an earlier job may have killed it
	}
	if err != nil {
		if ctx.Err() == nil {
			es.log.Warn("cannot inspect a container", "id", id, "err", err)
		}
		return err
	}
	es.killed.set(id, nil)
	err = es.joinStarted(ctx, c)
	for errors.Is(err, store.ErrSlow) && wait.Sleep(ctx, attachRetryMin) {
		err = es.joinStarted(ctx, c)
	}
	switch {
	case err == nil || ctx.Err() != nil:
	case es.hasExited(ctx, e, c): // an earlier job may have attached it, and its program has finished since
		return ctx.Err()
	case c.Shimmed():
		es.log.Warn("a container cannot be attached; killing it, because its command waits for the network", "container", c.Name, "id", id, "err", err)
		es.killed.set(id, err)
		if err := e.client.Kill(ctx, id); err != nil && !errors.Is(err, runtime.ErrNoContainer) {
			es.log.Warn("a container cannot be killed", "container", c.Name, "id", id, "err", err)
		}
	default:
		es.log.Warn("a container cannot be attached", "container", c.Name, "id", id, "err", err)
	}
	return err
}

// hasExited reports whether a container that was reported as running has exited. Its process may also be hidden in another PID
// namespace, so the engine must confirm the exit, unless weave has attached the container before.
func (es *Engines) hasExited(ctx context.Context, e *Engine, c runtime.Container) bool {
	_, err := es.cs.ResolvePID(c.PID)
	_, seen := es.cs.recordOf(c.ID)
	return errors.Is(err, netlink.ErrNoTarget) && (seen || stopped(ctx, e.client, c.ID))
}

// stopped waits until the engine has noticed that a container's process is gone, or until ctx ends. It returns false if the engine has not
// confirmed that within vanishTimeout.
func stopped(ctx context.Context, engine runtime.Engine, id string) bool {
	limited, cancel := context.WithTimeout(ctx, vanishTimeout)
	defer cancel()
	for {
		c, err := engine.Inspect(limited, id)
		if errors.Is(err, runtime.ErrNoContainer) || (err == nil && !c.Running) {
			return true
		}
		if !wait.Sleep(limited, vanishPoll) {
			return ctx.Err() != nil
		}
	}
}

// resync processes the events that were missed while the engine was disconnected. It compares the running containers with the records.
func (es *Engines) resync(ctx context.Context, e *Engine, running []runtime.Container) {
	es.cs.quirksOf(e.Name).Listed(running)
	alive := map[string]bool{}
	for _, c := range running {
		alive[c.ID] = true
		es.cs.noteHealth(ctx, c)
		es.begin(c.ID, runtime.Started, func(ctx context.Context) error { return es.joinWithRetry(ctx, e, c) })
	}
	for _, id := range append(es.cs.RecordedBy(e.Name), es.cs.stoppedInPlugin(e)...) {
		if alive[id] {
			continue
		}
		es.begin(id, runtime.Died, func(ctx context.Context) error { return es.died(ctx, e, id) })
		if _, err := e.client.Inspect(ctx, id); errors.Is(err, runtime.ErrNoContainer) {
			es.begin(id, runtime.Removed, func(ctx context.Context) error { return es.removed(ctx, e, id) })
		}
	}
}

// joinWithRetry attaches a container that was found running. It retries for a while, because peers may not be connected yet.
func (es *Engines) joinWithRetry(ctx context.Context, e *Engine, c runtime.Container) error {
	pause, until := attachRetryMin, time.Now().Add(attachRetryTimeout)
	for {
		err := es.joinStarted(ctx, c)
		if err == nil || ctx.Err() != nil || time.Now().After(until) {
			return err
		}
		es.log.Warn("a container cannot be attached; trying again", "container", c.Name, "id", c.ID, "in", pause, "err", err)
		if !wait.Sleep(ctx, pause) {
			return ctx.Err()
		}
		pause = pause * 3 / 2
		if now, err := e.client.Inspect(ctx, c.ID); err == nil {
			c = now
		}
		if !c.Running {
			return nil
		}
	}
}

// died unregisters a container's names, and releases its addresses once its namespace is gone. If the container has already restarted, died
// attaches it again.
func (es *Engines) died(ctx context.Context, e *Engine, id string) error {
	es.cs.quirksOf(e.Name).Ended(id)
	r, ok := es.cs.recordOf(id)
	if !ok {
		return nil
	}
	c, err := e.client.Inspect(ctx, id)
	if err == nil && c.Running {
		return es.joinStarted(ctx, c)
	}
	es.cs.stopNames(ctx, id)
	if r.Owner != id {
		return nil // the namespace belongs to another container
	}
	return es.awaitVanished(ctx, id)
}

// awaitVanished waits briefly for a namespace to disappear. Engines clean up after they have sent the event.
func (es *Engines) awaitVanished(ctx context.Context, owner string) error {
	until := time.Now().Add(vanishTimeout)
	for es.cs.Ports.Has(owner) {
		if _, err := es.cs.Reap(ctx, owner); err != nil {
			return err
		}
		if !es.cs.Ports.Has(owner) || time.Now().After(until) {
			return nil
		}
		if !wait.Sleep(ctx, vanishPoll) {
			return ctx.Err()
		}
	}
	return nil
}

// removed deletes a container's record and frees its addresses at once.
func (es *Engines) removed(ctx context.Context, e *Engine, id string) error {
	es.cs.quirksOf(e.Name).Ended(id)
	r, ok := es.cs.recordOf(id)
	if !ok {
		return nil
	}
	es.cs.Names.UnregisterAll(ctx, id)
	es.cs.deleteRecord(id)
	if r.Owner != id || es.cs.Addresses == nil {
		return nil
	}
	if err := es.awaitVanished(ctx, id); err != nil || es.cs.Ports.Has(id) {
		return err
	}
	_ = es.cs.Addresses.Release(ctx, id, false) // fails only when ctx ends
	return nil
}

// killReasonTTL is how long the reason for killing a container is kept.
const killReasonTTL = time.Minute

// killReasons records why containers were killed. Await may be called after an event has already led to its kill.
type killReasons struct {
	byID sync.Map // of *error
}

// set records why a container is killed. A nil error deletes the entry, because the container runs again.
func (r *killReasons) set(id string, why error) {
	if why == nil {
		r.byID.Delete(id)
		return
	}
	r.byID.Store(id, &why)
	time.AfterFunc(killReasonTTL, func() { r.byID.CompareAndDelete(id, &why) })
}

// get returns why a container was killed recently, or nil.
func (r *killReasons) get(id string) error {
	if why, ok := r.byID.Load(id); ok {
		return *why.(*error)
	}
	return nil
}
