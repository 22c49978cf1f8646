package drivers

import (
	"context"
	"fmt"
	"sync"

	"weave.example/weave/internal/api/left"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/runtime"
)

// sharers tracks the containers that run in a namespace whose interfaces belong to another owner.
type sharers struct {
	due    chan struct{} // wakes FollowMembers
	shared sync.Map      // by ID, a text for what each has been given; see share
}

// Arrive notes a container that its engine's hook is about to start. In an attached namespace, Arrive returns once the policy knows the
// container. It fails if the container must not start.
func (w *Watcher) Arrive(ctx context.Context, c runtime.Container) error {
	release, err := w.Records.Hold(ctx, c.ID)
	if err != nil {
		return err
	}
	defer release()
	if c.Joins { // first, because its labels count from Put on
		if err := w.Ways.Sequence.Policy.CheckLabels(ctx, c.Labels); err != nil {
			return err
		}
	}
	w.identify(ctx, c)
	w.Residents.Put(c)
	r, known := w.Residents.Get(c.ID)
	if !known {
		return nil
	}
	if err := w.share(ctx, r, false); err != nil {
		w.leave(ctx, r)
		return err
	}
	w.ReviewMembers()
	return nil
}

// share makes a container a member of the endpoint in its namespace, if that has another owner. It does nothing if nothing has changed since
// the last call. The caller must hold the container.
func (w *Watcher) share(ctx context.Context, r left.Resident, late bool) error {
	owner := w.Ports.OwnerIn(r.Namespace)
	if owner == r.ID || !r.Joins {
		return nil
	}
	addresses := w.Naming.Shared(owner)
	state := fmt.Sprint(r.Namespace, r.Name, r.Labels, owner, len(w.Ports.Of(owner)), addresses)
	if was, _ := w.members.shared.Load(r.ID); was == state {
		return nil
	}
	if err := w.Ways.Share(ctx, r.Container, owner, addresses, late); err != nil {
		return err
	}
	w.members.shared.Store(r.ID, state)
	return nil
}

// leave forgets a member that has ended, or must not start. The caller must hold it.
func (w *Watcher) leave(ctx context.Context, r left.Resident) {
	w.members.shared.Delete(r.ID)
	if w.missed(r) {
		w.Residents.Retire(r)
	} else {
		w.Residents.Delete(r)
	}
	if _, recorded := w.Records.Get(r.ID); !recorded {
		w.Naming.Stop(ctx, r.ID)
	}
}

// missed reports whether a running pod is unfit without a member that has ended: that has a health check, and is not removed. Members
// without a check may end, as init containers do.
func (w *Watcher) missed(r left.Resident) bool {
	infra, known := w.Residents.Get(r.InfraID)
	if !known || !w.Ports.StillRunning(infra.Namespace) || r.Dir == "" || fileutil.Vanished(r.Dir) {
		return false
	}
	return r.Down || w.Health.HasCheck(r.Container)
}

// review forgets a container that has ended, and otherwise calls share.
func (w *Watcher) review(ctx context.Context, id string) error {
	if r, known := w.Residents.Get(id); !r.Joins {
		if known && !w.Ports.StillRunning(r.Namespace) {
			w.Residents.Delete(r)
		}
		return nil
	}
	release, err := w.Records.Hold(ctx, id)
	if err != nil {
		return err
	}
	defer release()
	r, known := w.Residents.Get(id)
	switch {
	case !known:
	case r.Down && w.missed(r):
	case r.Down, !w.Ports.StillRunning(r.Namespace):
		w.leave(ctx, r)
	default:
		return w.share(ctx, r, true)
	}
	return nil
}

// ReviewMembers schedules a round of FollowMembers.
func (w *Watcher) ReviewMembers() { queue.Wake(w.members.due) }

// FollowMembers keeps members in step with the interfaces and names of their owners, until ctx ends.
func (w *Watcher) FollowMembers(ctx context.Context) error {
	const text = "a container that shares another's network has no names"
	var failed map[string]error // by name
	for ctx.Err() == nil {
		select {
		case <-ctx.Done(): // the last round leaves the hook what it needs without a daemon
		case <-w.members.due:
		}
		was := failed
		failed = map[string]error{}
		w.Residents.NotePoliced()
		for _, r := range w.Residents.All() {
			if !r.Joins || ctx.Err() != nil {
				continue
			}
			if err := w.review(ctx, r.ID); err != nil && ctx.Err() == nil {
				failed[r.Name] = err
			}
		}
		for name := range was { // one round may meet a container that is stopping
			failure.Note(w.Log, failed[name], text, "container", name)
		}
	}
	return nil
}

// forgetEnded forgets the containers whose exit was not reported.
func (w *Watcher) forgetEnded(ctx context.Context) {
	for _, r := range w.Residents.All() {
		_ = w.review(ctx, r.ID) // FollowMembers reports a failure
	}
}
