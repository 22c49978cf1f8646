package docker

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"weave.example/weave/internal/util/queue"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
)

// Docker calls no driver when it starts a container with --network container:NAME, and reports the start when the program runs already. So
// the policy learns of such a joiner at its creation, and keeps it until its removal.

// maxJoinerIDs is the number of containers from which Docker is asked for all. Their IDs are part of the URL.
const maxJoinerIDs = 32

// joiners keeps the joiners in a inventory.Residents up to date.
type joiners struct {
	list func(ctx context.Context, ids ...string) ([]runtime.Container, error)
	set  func(outdated func(id string) bool, found []runtime.Container)
	due  chan struct{}

	fault  atomic.Pointer[string] // for as long as Docker does not list them
	asking sync.Mutex             // an older answer must not replace a newer one

	mu     sync.Mutex
	all    bool            // any container may have changed
	exists map[string]bool // by ID, for the containers that have changed
}

// notice schedules a refresh if an event calls for one.
func (j *joiners) notice(ev runtime.Event) {
	if !slices.Contains([]runtime.Change{runtime.Watching, runtime.Created, runtime.Renamed, runtime.Removed}, ev.Change) {
		return
	}
	j.mu.Lock()
	if ev.Change == runtime.Watching {
		j.all = true
	} else {
		j.exists[ev.ID] = ev.Change != runtime.Removed
	}
	j.mu.Unlock()
	queue.Wake(j.due)
}

// refresh asks Docker about the containers that have changed. After a failure, the next call asks about all.
func (j *joiners) refresh(ctx context.Context) (err error) {
	j.asking.Lock()
	defer j.asking.Unlock()
	j.mu.Lock()
	changed := maps.Clone(j.exists)
	all := j.all || len(changed) > maxJoinerIDs
	clear(j.exists)
	j.all = false
	j.mu.Unlock()
	var ids []string
	for id, exists := range changed {
		if exists && !all {
			ids = append(ids, id)
		}
	}
	var found []runtime.Container
	if all || len(ids) > 0 {
		found, err = j.list(ctx, ids...)
	}
	if err != nil {
		j.mu.Lock()
		j.all = true
		j.mu.Unlock()
		return err
	}
	j.set(func(id string) bool {
		_, outdated := changed[id]
		return all || outdated
	}, found)
	return nil
}

// FollowJoiners keeps the containers that join others' namespaces up to date, until ctx ends.
func (d *Part) FollowJoiners(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-d.joiners.due:
		}
		err := d.joiners.refresh(ctx)
		if err == nil || ctx.Err() != nil || !d.engine.Connected() { // Listed follows the next connection
			d.joiners.fault.Store(nil)
			continue
		}
		text := "the policy sees a container with --network container:NAME only once it runs: " + err.Error()
		if d.joiners.fault.Swap(&text) == nil {
			d.Log.Warn(text)
		}
		wait.Sleep(ctx, retryDelay)
		queue.Wake(d.joiners.due)
	}
}
