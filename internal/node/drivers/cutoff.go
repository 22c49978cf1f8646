package drivers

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
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/ticker"
	"weave.example/weave/runtime"
)

const (
	reapInterval   = 5 * time.Second // between searches for vanished namespaces
	settleInterval = time.Minute     // between searches for addresses without a port
)

// retryMax is the longest pause before another attempt for a container with a fault.
const retryMax = 30 * time.Second

// checkPause is the least time between two checks of all interfaces, for each attached container. A check enters their namespaces.
const checkPause = 50 * time.Millisecond

// cutOff tracks the running containers that could not be attached, or whose interface does not work.
type cutOff struct {
	unattached sync.Map // a *fault by the ID of a container whose last attach has failed
	unhandled  sync.Map // a *fault without a namespace, by the ID of a container whose start has failed in another way
	faults     atomic.Pointer[[]fault]

	// CleanUp owns the following.
	next     time.Time               // when all interfaces are checked again
	suspects map[runtime.Target]bool // the interfaces that were broken in the last round
}

// A fault is the problem of a container. It ends with the container's namespace at the latest.
type fault struct {
	namespace runtime.Target
	text      string
	endpoint  string // the leased port that lacks its container, if that is the fault

	container runtime.Container // as in the failed attempt
	all       bool              // the argument of Join
	since     time.Time         // of the first failure
	due       time.Time         // of the next attempt
	prompt    bool              // only the policy is in the way, so each round makes an attempt
}

// renew stores a fault in place of the container's last one. The pause before the next attempt grows with the age of the first.
func renew(faults *sync.Map, f *fault) {
	now := time.Now()
	f.since = now
	if was, ok := faults.Load(f.container.ID); ok && was.(*fault).namespace == f.namespace {
		f.since = was.(*fault).since
	}
	if !f.prompt {
		f.due = now.Add(min(now.Sub(f.since)/4, retryMax))
	}
	faults.Store(f.container.ID, f)
}

// attachFault describes a container that is in a state because of an error.
func (w *Watcher) attachFault(c runtime.Container, t runtime.Target, state string, why error) *fault {
	f := &fault{namespace: t, container: c, prompt: errors.Is(why, api.ErrUnenforced)}
	f.text = fmt.Sprintf("the container %s %s: %v; ", c.Name, state, why)
	if f.prompt {
		f.text += "weave then attaches it"
	} else {
		f.text += "weave keeps trying; to try at once, run " + w.Engines.RestartCommand(c.Engine, c.Name)
	}
	return f
}

// retry attaches a running container again if that is due, unless an event is being handled. A failure renews its fault.
func (w *Watcher) retry(f *fault) {
	c := f.container
	if time.Now().Before(f.due) || w.latest(c.ID) != nil {
		return
	}
	e := w.Engines.Named(c.Engine)
	w.begin(c.ID, runtime.Connected, func(ctx context.Context) error { // no later event shares such a job
		if f.all || !e.Connected() { // only its hook has described it
			return w.Join(ctx, c, f.all)
		}
		now, err := e.Inspect(ctx, c.ID)
		if err == nil && now.Running {
			c = now
			err = w.joinStarted(ctx, c)
		}
		w.noteHandled(ctx, c, err)
		return err
	})
}

// noteHandled records the result of handling a container's start, unless a fault of its namespace explains that. It becomes a problem
// with the second failure, because the first may come from a container or an engine that is stopping.
func (w *Watcher) noteHandled(ctx context.Context, c runtime.Container, result error) {
	_, explained := w.cutOff.unattached.Load(c.ID)
	if result == nil || explained || errors.Is(result, runtime.ErrNoContainer) || w.Singles.IsCopy(c.ID) {
		w.cutOff.unhandled.Delete(c.ID)
		return
	}
	if ctx.Err() != nil {
		return
	}
	f := &fault{container: c}
	if _, again := w.cutOff.unhandled.Load(c.ID); again {
		f.text = fmt.Sprintf("the container %s may lack its networks or names: %v", cmp.Or(c.Name, c.ID), result)
	}
	renew(&w.cutOff.unhandled, f)
}

// CleanUp periodically releases the resources of containers whose exit was not reported, and finds those that are cut off. It returns
// when ctx ends.
func (w *Watcher) CleanUp(ctx context.Context) error {
	settled := time.Now()
	var last error
	for range ticker.Every(ctx, reapInterval) {
		_, err := w.Releaser.Reap(ctx, "")
		w.Singles.Check()
		w.Withdrawals.Review(ctx)
		w.findCutOff()
		w.forgetRemoved(ctx)
		w.Residents.Load()
		w.Residents.Resave()
		w.Naming.Repair(ctx)
		w.ReviewMembers()
		if time.Since(settled) >= settleInterval {
			w.forgetEnded(ctx)
			err = errors.Join(err, w.Releaser.Settle(ctx))
			if err == nil {
				settled = time.Now()
			}
		}
		if last != nil && ctx.Err() == nil { // one round may meet a container that is stopping
			failure.Note(w.Log, err, "cannot clean up after stopped containers, so their addresses may stay allocated")
		}
		last = err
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
	for _, f := range w.cutOff.unhandled.Range {
		texts = append(texts, f.(*fault).text)
	}
	texts = append(texts, *cmp.Or(w.members.problems.Load(), new([]string))...)
	slices.Sort(texts)
	d.AddProblems(api.ProblemInterface, texts...)
	d.AddProblems(api.ProblemFailure, w.Naming.Problems()...)
	w.Engines.Describe(d, w.Records.OfEngine)
}

// noteJoin records the result of attaching a running container.
func (w *Watcher) noteJoin(ctx context.Context, c runtime.Container, all bool, result error) {
	if result == nil || ctx.Err() != nil || w.Singles.IsCopy(c.ID) { // a copy has its own problem
		w.cutOff.unattached.Delete(c.ID)
		return
	}
	if t, err := w.Ports.ResolvePID(c.PID); err == nil {
		f := w.attachFault(c, t, "runs without the default network", result)
		f.all = all
		renew(&w.cutOff.unattached, f)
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
			renew(&w.cutOff.unattached, f)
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
		w.retry(u)
	}
	for id, value := range w.cutOff.unhandled.Range {
		if u := value.(*fault); w.Engines.Named(u.container.Engine).Connected() {
			w.retry(u)
		} else { // Listed follows the next connection
			w.cutOff.unhandled.CompareAndDelete(id, value)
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

func (w *Watcher) describeBroken(p ports.Port, r inventory.Record) string {
	return fmt.Sprintf("the container %s is cut off from the network %s, because %s is gone, down or without addresses; run %s",
		r.Name, w.Networks.NameOf(p.Segment), p.Name(), w.Engines.RestartCommand(r.Engine, r.Name))
}
