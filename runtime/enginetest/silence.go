package enginetest

import (
	"context"
	"errors"
	"testing"
	"time"

	"weave.example/weave/runtime"
)

// Collect runs Watch until it returns, and returns its events and its error.
func Collect(ctx context.Context, t *testing.T, e runtime.Engine) ([]runtime.Event, error) {
	t.Helper()
	events, ended := make(chan runtime.Event), make(chan error, 1)
	go func() { ended <- e.Watch(ctx, events) }()
	var all []runtime.Event
	for limit := time.After(20 * time.Second); ; {
		select {
		case ev := <-events:
			all = append(all, ev)
		case err := <-ended:
			return all, err
		case <-limit:
			t.Fatal("watch does not end")
		}
	}
}

// Silence tests that calls to a service that never answers end with their contexts. left must receive a value each time the service sees a
// client disconnect.
func Silence(t *testing.T, e runtime.Engine, left <-chan struct{}) {
	t.Helper()
	for name, call := range map[string]func(context.Context) error{
		"inspect": func(ctx context.Context) error { _, err := e.Inspect(ctx, "x"); return err },
		"list":    func(ctx context.Context) error { _, err := e.List(ctx); return err },
		"kill":    func(ctx context.Context) error { return e.Kill(ctx, "x") },
	} {
		abandon(t, name, left, func(ctx context.Context) {
			if err := call(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: %v, want the deadline", name, err)
			}
		})
	}
	abandon(t, "watch", left, func(ctx context.Context) {
		if all, err := Collect(ctx, t, e); err != nil || len(all) > 0 {
			t.Errorf("watch: %v, %v; want nothing", all, err)
		}
	})
}

// abandon makes a call with a deadline, and waits for the service to see the client disconnect. On a busy machine the deadline can pass
// before the request arrives, so abandon repeats the call with later ones.
func abandon(t *testing.T, name string, left <-chan struct{}, call func(context.Context)) {
	t.Helper()
	for limit := 50 * time.Millisecond; limit < 5*time.Second; limit *= 4 {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		call(ctx)
		cancel()
		select {
		case <-left:
			return
		case <-time.After(2 * time.Second):
		}
	}
	t.Errorf("%s: the service has not seen the client disconnect", name)
}
