package drivers

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

const (
	attachRetryMin = 2 * time.Second // as in Weave Net
	vanishTimeout  = 2 * time.Second // how long a namespace may outlive its container
	vanishPoll     = 10 * time.Millisecond
)

// A Watcher follows the container engines and attaches their containers. It runs one job per container at a time. A newer event cancels the
// job of an older one.
type Watcher struct {
	Deps
	Drivers map[string]Driver // by the engine's name
	// Delay keeps a container's program from starting until done is called, if it can.
	Delay func(runtime.Container, runtime.Target) (done func())

	conditions conditions
	members    sharers
	running    sync.WaitGroup // counts jobs
	base       context.Context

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

// newWatcher returns a Watcher.
func newWatcher(parts Deps, drivers map[string]Driver, delay func(runtime.Container, runtime.Target) func()) *Watcher {
	return &Watcher{
		Deps: parts, Drivers: drivers, Delay: delay, base: context.Background(), jobs: map[string]*job{},
		members: sharers{due: make(chan struct{}, 1)},
	}
}

// Run follows all engines until ctx ends, and then waits for running jobs.
func (w *Watcher) Run(ctx context.Context) error {
	w.mu.Lock()
	w.base = ctx
	w.mu.Unlock()
	w.Naming.CatchUp(ctx)
	var loops sync.WaitGroup
	for _, e := range w.Engines {
		loops.Go(func() { e.Follow(ctx, w) })
	}
	loops.Wait()
	<-ctx.Done()
	w.mu.Lock()
	await := w.running.Wait // begin starts no more jobs from here on
	w.mu.Unlock()
	await()
	return nil
}

// Lost implements inventory.EngineHandler.
func (w *Watcher) Lost(ctx context.Context, e *inventory.Engine) {
	for id, f := range w.conditions.refused.Range {
		if f.(*condition).container.Engine == e.Name { // its removal would go unnoticed
			w.conditions.refused.Delete(id)
		}
	}
	if e.NoService != nil {
		w.Health.ForgetPauses(ctx, e)
	}
}

// Event implements inventory.EngineHandler. It starts the job for an event.
func (w *Watcher) Event(e *inventory.Engine, ev runtime.Event) {
	w.driverOf(e.Name).Notice(ev)
	switch ev.Change {
	case runtime.Started, runtime.Connected: // Connected also precedes Started, so the two must not share a job
		w.begin(ev.ID, ev.Change, func(ctx context.Context) error { return w.started(ctx, e, ev.ID) })
		w.Health.Check(e, ev)
	case runtime.HealthChanged, runtime.Signalled:
		w.Health.Check(e, ev)
	case runtime.Renamed: // not a job, which the next event would cancel: only this event has the old name
		w.running.Go(func() {
			if j := w.latest(ev.ID); j != nil { // it may still register the old name
				<-j.done
			}
			w.followRename(w.base, e, ev.ID, ev.OldName)
		})
	case runtime.Died:
		w.begin(ev.ID, runtime.Died, func(ctx context.Context) error { return w.died(ctx, e, ev.ID) })
	case runtime.Removed:
		w.begin(ev.ID, runtime.Removed, func(ctx context.Context) error { return w.removed(ctx, e, ev.ID) })
	}
}

// begin starts a job for a container. If the container has a job for the same change, begin returns that one. Any other job is cancelled,
// and the new one waits for its end.
func (w *Watcher) begin(id string, change runtime.Change, do func(context.Context) error) *job {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.base.Err(); err != nil {
		over := &job{change: change, cancel: func() {}, done: make(chan struct{}), err: err}
		close(over.done)
		return over
	}
	before := w.jobs[id]
	if before != nil && before.change == change && change != runtime.Connected { // two Connected events may concern different networks
		return before
	}
	if before != nil {
		before.cancel()
	}
	ctx, cancel := context.WithCancel(w.base)
	j := &job{change: change, cancel: cancel, done: make(chan struct{})}
	w.jobs[id] = j
	w.running.Go(func() {
		defer cancel()
		if before != nil {
			<-before.done
		}
		j.err = do(ctx)
		w.Singles.Check()
		w.mu.Lock()
		if w.jobs[id] == j {
			delete(w.jobs, id)
		}
		w.mu.Unlock()
		close(j.done)
	})
	return j
}

// latest returns a container's unfinished job, or nil.
func (w *Watcher) latest(id string) *job {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.jobs[id]
}

// Await returns when a running container is attached or has failed to attach. It shares the job that the container's events have started.
func (w *Watcher) Await(ctx context.Context, e *inventory.Engine, ref string) error {
	c, err := e.Client().Inspect(ctx, ref)
	if errors.Is(err, runtime.ErrNoContainer) {
		return w.killed.get(ref)
	}
	if err != nil {
		return err
	}
	j := w.begin(c.ID, runtime.Started, func(ctx context.Context) error { return w.started(ctx, e, c.ID) })
	for ; j != nil; j = w.latest(c.ID) {
		select {
		case <-j.done:
		case <-ctx.Done():
			return ctx.Err()
		}
		if !errors.Is(j.err, context.Canceled) {
			return j.err
		}
	}
	return w.base.Err() // an event cancelled the job, or the daemon is stopping
}

// started attaches a running container, if it asks for that. It retries while the disk is slow. After any other failure it kills a
// container that is waiting in the shim, which its engine then does not restart.
func (w *Watcher) started(ctx context.Context, e *inventory.Engine, id string) error {
	c, err := e.Client().Inspect(ctx, id)
	if errors.Is(err, runtime.ErrNoContainer) || (err == nil && !c.Running) {
		return w.killed.get(id) // an earlier job may have killed it
	}
	if err != nil {
		if ctx.Err() == nil {
			w.Log.Warn("cannot inspect a container", "id", id, "err", err)
		}
		r, _ := w.Records.Get(id)
		w.note(ctx, runtime.Container{ID: id, Name: r.Name, Engine: e.Name}, false, err)
		return err
	}
	w.killed.set(id, nil)
	err = w.joinStarted(ctx, c)
	for errors.Is(err, store.ErrSlow) && wait.Sleep(ctx, attachRetryMin) {
		err = w.joinStarted(ctx, c)
	}
	switch {
	case err == nil || ctx.Err() != nil:
		return ctx.Err() // the job of the newer event decides
	case w.hasExited(ctx, e, c): // an earlier job may have attached it, and its program has finished since
		return ctx.Err()
	case c.Shimmed() && !w.spared(c, err):
		w.Log.Warn("a container cannot be attached; killing it, because its command waits for the network", "container", c.Name, "id", id, "err", err)
		w.killed.set(id, err)
		if err := e.Client().Kill(ctx, id); err != nil && !errors.Is(err, runtime.ErrNoContainer) {
			w.Log.Warn("a container cannot be killed", "container", c.Name, "id", id, "err", err)
		}
	default:
		w.Log.Warn("a container cannot be attached", "container", c.Name, "id", id, "err", err)
	}
	return err
}

// spared reports whether a container runs on after a failure: it is attached already, or it has restarted and only waits for the policy.
func (w *Watcher) spared(c runtime.Container, why error) bool {
	r, _ := w.Records.Get(c.ID)
	t, err := w.Ports.ResolvePID(c.PID)
	p, _ := w.Ports.InDefault(w.Ports.OwnerIn(t))
	return err == nil && len(r.Places) > 0 && (slices.Contains(p.Addresses, r.Places[0].Got) || errors.Is(why, api.ErrUnenforced))
}

// hasExited reports whether a container that was reported as running has exited. Its process may also be hidden in another PID
// namespace, so the engine must confirm the exit, unless weave has attached the container before.
func (w *Watcher) hasExited(ctx context.Context, e *inventory.Engine, c runtime.Container) bool {
	_, err := w.Ports.ResolvePID(c.PID)
	_, seen := w.Records.Get(c.ID)
	return errors.Is(err, netlink.ErrNoTarget) && (seen || stopped(ctx, e.Client(), c.ID))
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

// Listed implements inventory.EngineHandler. It makes up for missed events by comparing the running containers with the records.
func (w *Watcher) Listed(ctx context.Context, e *inventory.Engine, running []runtime.Container) {
	w.driverOf(e.Name).Listed(ctx, running)
	alive := map[string]bool{}
	for _, c := range running {
		alive[c.ID] = true
		w.Residents.Put(c)
		w.Health.Note(ctx, c)
		w.begin(c.ID, runtime.Started, func(ctx context.Context) error { return w.joinListed(ctx, c) })
	}
	recorded := w.Records.OfEngine(e.Name)
	if e.RenamesPlugins {
		recorded = append(recorded, w.Releaser.Unwatched()...)
	}
	for _, id := range recorded {
		if alive[id] {
			continue
		}
		w.begin(id, runtime.Died, func(ctx context.Context) error { return w.died(ctx, e, id) })
		if _, err := e.Client().Inspect(ctx, id); errors.Is(err, runtime.ErrNoContainer) {
			w.begin(id, runtime.Removed, func(ctx context.Context) error { return w.removed(ctx, e, id) })
		}
	}
}

// joinListed attaches a container that was found running.
func (w *Watcher) joinListed(ctx context.Context, c runtime.Container) error {
	err := w.joinStarted(ctx, c)
	if err != nil && ctx.Err() == nil {
		w.Log.Warn("a container cannot be attached; trying again", "container", c.Name, "id", c.ID, "err", err)
	}
	return cmp.Or(ctx.Err(), err)
}

// died unregisters a container's names, and releases its addresses once its namespace is gone. If the container has already restarted, died
// attaches it again.
func (w *Watcher) died(ctx context.Context, e *inventory.Engine, id string) error {
	w.driverOf(e.Name).Ended(id)
	w.conditions.failed.Delete(id)
	_ = w.review(ctx, id) // FollowMembers repeats it
	r, ok := w.Records.Get(id)
	if !ok {
		return nil
	}
	// A question could start the engine's service while the engine replaces its user namespace. It is needed only if news of a restart has
	// overtaken this event. Otherwise the restart's own event follows.
	if e.NoService == nil || w.Residents.Has(id) {
		if c, err := e.Client().Inspect(ctx, id); err == nil && c.Running {
			return w.joinStarted(ctx, c)
		}
	}
	w.Naming.Stop(ctx, id)
	if r.Owner != id {
		return nil // the namespace belongs to another container
	}
	return w.awaitVanished(ctx, id)
}

// awaitVanished waits briefly for a namespace to disappear. Engines clean up after they have sent the event.
func (w *Watcher) awaitVanished(ctx context.Context, owner string) error {
	until := time.Now().Add(vanishTimeout)
	for w.Ports.Has(owner) {
		if _, err := w.Releaser.Reap(ctx, owner); err != nil {
			return err
		}
		if !w.Ports.Has(owner) || time.Now().After(until) {
			return nil
		}
		if !wait.Sleep(ctx, vanishPoll) {
			return ctx.Err()
		}
	}
	return nil
}

// removed deletes a container's record and frees its addresses at once.
func (w *Watcher) removed(ctx context.Context, e *inventory.Engine, id string) error {
	w.driverOf(e.Name).Ended(id)
	w.conditions.refused.Delete(id)
	w.conditions.failed.Delete(id)
	_ = w.review(ctx, id) // FollowMembers repeats it
	r, ok := w.Records.Get(id)
	if !ok {
		w.Naming.Stop(ctx, id) // this event may have cancelled died after it had forgotten a member
		return nil
	}
	w.Names.UnregisterAll(ctx, id)
	w.Records.Delete(id)
	if r.Owner != id || w.Addresses == nil {
		return nil
	}
	if err := w.awaitVanished(ctx, id); err != nil || w.Ports.Has(id) {
		return err
	}
	_ = w.Addresses.Release(ctx, id, false) // fails only when ctx ends
	return nil
}

// followRename updates a container's DNS name to its current name in the engine.
func (w *Watcher) followRename(ctx context.Context, e *inventory.Engine, id, was string) {
	if w.rename(ctx, e, id, was) == nil || ctx.Err() != nil {
		return
	}
	again := func() error {
		if !e.Connected() { // Listed follows the next connection
			return nil
		}
		return w.rename(w.base, e, id, was)
	}
	_ = failure.Try(w.base, w.Log, again, "cannot register the new name of a renamed container, so it has its old one", "container", cmp.Or(was, id))
}

// rename is one attempt of followRename.
func (w *Watcher) rename(ctx context.Context, e *inventory.Engine, id, was string) error {
	// Serialize renames, or an older name could be applied last. Do not lock the container itself yet, because the engine's response may wait
	// for its hook.
	release, err := w.Records.Hold(ctx, "rename "+id)
	if err != nil {
		return err
	}
	defer release()
	c, err := e.Client().Inspect(ctx, id)
	if err == nil {
		w.driverOf(e.Name).Renamed(c)
		w.Residents.Put(c)
		err = w.Naming.Rename(ctx, e, c, was)
	}
	if errors.Is(err, runtime.ErrNoContainer) {
		return nil
	}
	return err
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
