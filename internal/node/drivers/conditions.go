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

// retryMax is the longest pause before another attempt for a container with a condition.
const retryMax = 30 * time.Second

// checkPause is the least time between two checks of all interfaces, for each attached container. A check enters their namespaces.
const checkPause = 50 * time.Millisecond

// conditions tracks the running containers that could not be attached, or whose interface does not work.
type conditions struct {
	failed   sync.Map // a *condition by the ID of a container whose last attempt has failed
	refused  sync.Map // likewise for a container that was killed for its labels
	problems atomic.Pointer[[]problem]

	// CleanUp owns the following.
	next     time.Time               // when all interfaces are checked again
	suspects map[runtime.Target]bool // the interfaces that were broken in the last round
}

// A problem is a text for the status. It ends with its namespace at the latest, if that is known.
type problem struct {
	namespace runtime.Target
	text      string
}

// A condition says what a container lacks after a failed attempt, and when the next one is due.
type condition struct {
	problem
	container runtime.Container // as in the failed attempt
	all       bool              // the argument of Join
	lack      string            // see Watcher.lack
	since     time.Time         // of the first failure
	due       time.Time
}

// note records the result of an attempt to attach a running container. The pause before the next attempt grows with the age of the first.
func (w *Watcher) note(ctx context.Context, c runtime.Container, all bool, result error) {
	if result == nil || errors.Is(result, runtime.ErrNoContainer) || w.Singles.IsCopy(c.ID) { // a copy has its own problem
		w.conditions.failed.Delete(c.ID)
		return
	}
	if ctx.Err() != nil {
		return
	}
	now := time.Now()
	next := &condition{container: c, all: all, since: now}
	if t, err := w.Ports.ResolvePID(c.PID); err == nil {
		next.namespace = t
		next.lack = w.lack(next)
	}
	was, again := w.conditions.failed.Load(c.ID)
	if again && was.(*condition).namespace == next.namespace {
		next.since = was.(*condition).since
	}
	remedy := "weave then attaches it"
	if !errors.Is(result, api.ErrUnenforced) { // if only the policy is in the way, each round makes an attempt
		remedy = "weave keeps trying; to try at once, run " + w.Engines.RestartCommand(c.Engine, c.Name, w.Residents.In(next.namespace))
		next.due = now.Add(min(now.Sub(next.since)/4, retryMax))
	}
	if _, _, err := w.desiredRecord(c, all); err != nil {
		remedy = "create it again with the right settings"
	}
	if next.lack != "" {
		next.text = fmt.Sprintf("the container %s runs without %s: %v; %s", c.Name, next.lack, result, remedy)
	} else if again { // the first failure may come from a container or an engine that is stopping
		next.text = fmt.Sprintf("the container %s may lack its networks or names: %v; %s", cmp.Or(c.Name, c.ID), result, remedy)
	}
	w.conditions.failed.Store(c.ID, next)
}

// lack compares a container's interfaces with the desired ones. It returns what the container runs without, or "".
func (w *Watcher) lack(f *condition) string {
	for _, e := range f.container.Endpoints {
		if p, leased := w.Ports.Endpoint(e.ID); leased && p.ID != f.container.ID {
			return "names in the network " + e.Network + ", and a policy treats it as unknown"
		}
	}
	_, attached := w.Ports.InDefault(w.Ports.OwnerIn(f.namespace))
	if _, wanted, err := w.desiredRecord(f.container, f.all); !attached && (wanted || err != nil) && !w.JoinedByPlugin(f.container) {
		return "the default network"
	}
	return ""
}

// reconcile ends the conditions that no longer hold, begins the attempts that are due, and updates the problems.
func (w *Watcher) reconcile() {
	problems := w.brokenInterfaces()
	for id, value := range w.conditions.failed.Range {
		f := value.(*condition)
		e := w.Engines.Named(f.container.Engine)
		ended := !e.Connected() // Listed follows the next connection
		if f.lack != "" {
			ended = w.lack(f) == "" || !w.Ports.StillRunning(f.namespace)
		}
		if ended {
			w.conditions.failed.CompareAndDelete(id, value)
			continue
		}
		problems = append(problems, f.problem)
		if !time.Now().Before(f.due) && w.latest(f.container.ID) == nil {
			w.begin(f.container.ID, runtime.Connected, func(ctx context.Context) error { return w.retry(ctx, e, f) }) // no event shares it
		}
	}
	w.conditions.problems.Store(&problems)
}

// retry makes another attempt for a container with a condition.
func (w *Watcher) retry(ctx context.Context, e *inventory.Engine, f *condition) error {
	if f.all || !e.Connected() { // only its hook has described it
		return w.Join(ctx, f.container, f.all)
	}
	c, err := e.Inspect(ctx, f.container.ID)
	if err == nil && c.Running {
		return w.joinStarted(ctx, c)
	}
	w.note(ctx, f.container, false, err)
	return err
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
		w.reconcile()
		w.forgetRemoved(ctx)
		w.Residents.Load()
		w.Residents.Resave()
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
	for _, p := range *cmp.Or(w.conditions.problems.Load(), new([]problem)) {
		if p.namespace.ID.IsZero() || w.Ports.OwnerIn(p.namespace) != "" || w.Ports.StillRunning(p.namespace) {
			texts = append(texts, p.text)
		}
	}
	for _, f := range w.conditions.refused.Range {
		texts = append(texts, f.(*condition).text)
	}
	for _, r := range w.Residents.All() {
		if runtime.Restricted(r.Labels) && !r.Down && len(w.Ports.Around(r.Namespace)) == 0 && w.Ports.StillRunning(r.Namespace) {
			texts = append(texts, fmt.Sprintf("the container %s is in none of weave's networks, so its label %s or %s restricts nothing, "+
				"unless it was in one since its start; create it in one, or remove the label", r.Name, runtime.LabelFrom, runtime.LabelOut))
		}
	}
	slices.Sort(texts)
	d.AddProblems(api.ProblemInterface, texts...)
	w.Engines.Describe(d, w.Records.OfEngine)
}

// brokenInterfaces describes the interfaces that are broken in two rounds. One round may meet a container that is stopping. Plain
// namespaces and pods are left out, because their users and further plugins rearrange interfaces.
func (w *Watcher) brokenInterfaces() (problems []problem) {
	all := time.Now().After(w.conditions.next)
	if all {
		w.conditions.next = time.Now().Add(time.Duration(w.Ports.Count()) * checkPause)
	}
	was := w.conditions.suspects
	w.conditions.suspects = map[runtime.Target]bool{}
	for _, p := range w.Ports.All() {
		if !all && !was[p.Target] {
			continue
		}
		r, recorded := w.Records.Get(p.ID)
		if _, pod := api.PodOf(r.Labels, nil); pod || !recorded || !w.Ports.Broken(p) {
			continue
		}
		w.conditions.suspects[p.Target] = true
		if was[p.Target] {
			problems = append(problems, problem{namespace: p.Target, text: w.describeBroken(p, r)})
		}
	}
	return problems
}

func (w *Watcher) describeBroken(p ports.Port, r inventory.Record) string {
	return fmt.Sprintf("the container %s is cut off from the network %s, because %s is gone, down, or without its addresses or its route; run %s",
		r.Name, w.Networks.NameOf(p.Segment), p.Name(), w.Engines.RestartCommand(r.Engine, r.Name, w.Residents.In(p.Target)))
}
