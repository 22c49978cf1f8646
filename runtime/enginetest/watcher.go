package enginetest

import (
	"context"
	"time"

	"weave.example/weave/runtime"
)

// watcher is a running Watch.
type watcher struct {
	*bench
	events chan runtime.Event
	ended  chan error // receives the result of Watch
	cancel context.CancelFunc
}

// watch starts a Watch and waits for its first event.
func (b *bench) watch() *watcher {
	b.Helper()
	w := b.watching()
	if got := w.next(); got.Change != runtime.Watching || got.ID == "" {
		b.Fatalf("the first event is %+v, want Watching with a version", got)
	}
	return w
}

// watching starts a Watch.
func (b *bench) watching() *watcher {
	ctx, cancel := context.WithCancel(context.Background())
	w := &watcher{bench: b, events: make(chan runtime.Event), ended: make(chan error, 1), cancel: cancel}
	go func() { w.ended <- b.Watch(ctx, w.events); close(w.ended) }()
	b.Cleanup(cancel)
	return w
}

// next waits for an event.
func (w *watcher) next() runtime.Event {
	w.Helper()
	select {
	case e := <-w.events:
		return e
	case err := <-w.ended:
		w.Fatalf("watch ended: %v", err)
	case <-time.After(timeout):
		w.Fatal("no event came")
	}
	return runtime.Event{}
}

// of waits for an event of one container. It skips signals and creations, which not every engine reports.
func (w *watcher) of(id string) runtime.Change {
	w.Helper()
	for {
		if e := w.next(); e.ID == id && e.Change != runtime.Signalled && e.Change != runtime.Created {
			return e.Change
		}
	}
}

// expect checks that a container's next event is want.
func (w *watcher) expect(id string, want runtime.Change) {
	w.Helper()
	if got := w.of(id); got != want {
		w.Fatalf("event %d of %.12s, want %d", got, id, want)
	}
}

// stop cancels the Watch and checks that it returns nil.
func (w *watcher) stop() {
	w.Helper()
	w.cancel()
	if err := w.end(); err != nil {
		w.Fatalf("watch returned %v after its context had ended, want nil", err)
	}
}

// end discards events until Watch returns.
func (w *watcher) end() error {
	w.Helper()
	for limit := time.After(timeout); ; {
		select {
		case <-w.events:
		case err := <-w.ended:
			return err
		case <-limit:
			w.Fatal("watch does not end")
		}
	}
}

// counts returns how many start events each container has had. After all of ids have started, it starts one more container and waits for
// its event, so that any duplicates have arrived.
func (w *watcher) counts(ids []string) map[string]int {
	w.Helper()
	started := map[string]int{}
	missing := map[string]bool{}
	for _, id := range ids {
		missing[id] = true
	}
	take := func() string {
		e := w.next()
		if e.Change == runtime.Started {
			started[e.ID]++
			delete(missing, e.ID)
		}
		return e.ID
	}
	for len(missing) > 0 {
		take()
	}
	last := w.sleeper("last")
	for started[last] == 0 {
		take()
	}
	delete(started, last)
	return started
}
