package containers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/engines"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/node/records"
	"weave.example/weave/internal/util/ticker"
	"weave.example/weave/runtime"
)

const (
	reapInterval   = 5 * time.Second // between searches for vanished namespaces
	settleInterval = time.Minute     // between searches for addresses without a port
)

// checkPause is the least time between two checks of all interfaces, for each attached container. A check enters their namespaces.
const checkPause = 50 * time.Millisecond

// cutOff tracks the running containers that could not be attached, or whose interface does not work.
type cutOff struct {
	unattached sync.Map // a *fault by the ID of a container whose last attach has failed
	faults     atomic.Pointer[[]fault]

	// CleanUp owns the following.
	next     time.Time               // when all interfaces are checked again
	suspects map[runtime.Target]bool // the interfaces that were broken in the last round
}

// A fault is the problem of a container. It ends with the container's namespace at the latest.
type fault struct {
	namespace runtime.Target
	text      string
	endpoint  string          // the leased port that lacks its container, if that is the fault
	retry     *engines.Engine // the container's engine, if only the policy is in the way
}

// attachFault describes a container that is in a state because of an error.
func (w *Watcher) attachFault(c runtime.Container, t runtime.Target, state string, why error) *fault {
	f := &fault{namespace: t, text: fmt.Sprintf("the container %s %s: %v; ", c.Name, state, why)}
	if e := w.Engines.Named(c.Engine); e.Connected() && errors.Is(why, api.ErrUnenforced) {
		f.retry = e
		f.text += "weave then attaches it"
	} else {
		f.text += "correct that, and run " + w.Engines.RestartCommand(c.Engine, c.Name)
	}
	return f
}

// retry attaches a running container again, unless an event is being handled. A failure renews its fault.
func (w *Watcher) retry(e *engines.Engine, id string) {
	if w.latest(id) != nil {
		return
	}
	w.begin(id, runtime.Connected, func(ctx context.Context) error { // no later event shares such a job
		c, err := e.Inspect(ctx, id)
		if err != nil || !c.Running {
			return err
		}
		return w.joinStarted(ctx, c)
	})
}

// CleanUp periodically releases the resources of containers whose exit was not reported, and finds those that are cut off. It returns
// when ctx ends.
func (w *Watcher) CleanUp(ctx context.Context) error {
	settled := time.Now()
	for range ticker.Every(ctx, reapInterval) {
		_, err := w.Releaser.Reap(ctx, "")
		w.Singles.Check()
		w.Withdrawals.Review(ctx)
		w.findCutOff()
		w.forgetRemoved(ctx)
		w.Residents.Load()
		w.ReviewMembers()
		if time.Since(settled) >= settleInterval {
			settled = time.Now()
			w.forgetEnded(ctx)
			err = errors.Join(err, w.Releaser.Settle(ctx))
		}
		if err != nil && ctx.Err() == nil {
			w.Log.Warn("cannot clean up after stopped containers; their addresses may stay allocated", "err", err)
		}
	}
	return nil
}

// Describe adds the containers without a working interface, and the engines, to the host's description.
func (w *Watcher) Describe(_ context.Context, d *api.Description) {
	texts := w.Withdrawals.Problems()
	for _, f := range *cmp.Or(w.cutOff.faults.Load(), new([]fault)) {
		if w.Ports.OwnerIn(f.namespace) != "" || w.Ports.StillRunning(f.namespace) {
			texts = append(texts, f.text)
		}
	}
	slices.Sort(texts)
	d.AddProblems(api.ProblemInterface, texts...)
	w.Engines.Describe(d, w.Records.OfEngine)
}

// noteJoin records the result of attaching a running container.
func (w *Watcher) noteJoin(ctx context.Context, c runtime.Container, result error) {
	if result == nil || ctx.Err() != nil || w.Singles.IsCopy(c.ID) { // a copy has its own problem
		w.cutOff.unattached.Delete(c.ID)
		return
	}
	if t, err := w.Ports.ResolvePID(c.PID); err == nil {
		w.cutOff.unattached.Store(c.ID, w.attachFault(c, t, "runs without the default network", result))
	}
}

// noteUnassigned records why a running container has not got one of its leased ports.
func (w *Watcher) noteUnassigned(ctx context.Context, c runtime.Container, why error) {
	t, err := w.Ports.ResolvePID(c.PID)
	if err != nil || ctx.Err() != nil {
		return
	}
	for _, e := range c.Endpoints {
		if p, leased := w.Ports.Endpoint(e.ID); leased && p.ID != c.ID {
			f := w.attachFault(c, t, "runs without names in the network "+e.Network+", and a policy treats it as unknown", why)
			f.endpoint = e.ID
			w.cutOff.unattached.Store(c.ID, f)
		}
	}
}

// repaired reports whether a container has got what it failed to get.
func (w *Watcher) repaired(f *fault) bool {
	if f.endpoint != "" {
		p, _ := w.Ports.Endpoint(f.endpoint)
		return p.ID != f.endpoint
	}
	_, attached := w.Ports.InDefault(w.Ports.OwnerIn(f.namespace))
	return attached
}

// findCutOff updates the problems of containers without a working interface.
func (w *Watcher) findCutOff() {
	problems := w.brokenInterfaces()
	for id, value := range w.cutOff.unattached.Range {
		u := value.(*fault)
		if w.repaired(u) || !w.Ports.StillRunning(u.namespace) {
			w.cutOff.unattached.CompareAndDelete(id, value)
			continue
		}
		problems = append(problems, *u)
		if u.retry != nil {
			w.retry(u.retry, id.(string))
		}
	}
	w.cutOff.faults.Store(&problems)
}

// brokenInterfaces describes the interfaces that are broken in two rounds. One round may meet a container that is stopping. Plain
// namespaces and pods are left out, because their users and further plugins rearrange interfaces.
func (w *Watcher) brokenInterfaces() (problems []fault) {
	all := time.Now().After(w.cutOff.next)
	if all {
		w.cutOff.next = time.Now().Add(time.Duration(w.Ports.Count()) * checkPause)
	}
	was := w.cutOff.suspects
	w.cutOff.suspects = map[runtime.Target]bool{}
	for _, p := range w.Ports.All() {
		if !all && !was[p.Target] {
			continue
		}
		r, recorded := w.Records.Get(p.ID)
		if _, pod := api.PodOf(r.Labels, nil); pod || !recorded || !w.Ports.Broken(p) {
			continue
		}
		w.cutOff.suspects[p.Target] = true
		if was[p.Target] {
			problems = append(problems, fault{namespace: p.Target, text: w.describeBroken(p, r)})
		}
	}
	return problems
}

func (w *Watcher) describeBroken(p ports.Port, r records.Record) string {
	return fmt.Sprintf("the container %s is cut off from the network %s, because %s is gone, down or without addresses; run %s",
		r.Name, w.Networks.NameOf(p.Segment), p.Name(), w.Engines.RestartCommand(r.Engine, r.Name))
}
