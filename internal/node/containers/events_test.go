package containers

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// slowEngine reports its container as running a number of times, and then returns last.
type slowEngine struct {
	runtime.Engine
	running int
	last    error // nil means that the container is stopped
}

func (e *slowEngine) Inspect(context.Context, string) (runtime.Container, error) {
	if e.running > 0 {
		e.running--
		return runtime.Container{Running: true}, nil
	}
	return runtime.Container{}, e.last
}

// An engine notices a container's exit later than weave does. stopped gives up on an engine that keeps reporting it as running or does not
// answer, and returns as soon as its context ends.
func TestStopped(t *testing.T) {
	for name, c := range map[string]struct {
		engine slowEngine
		limit  time.Duration
		want   bool
		took   time.Duration
	}{
		"stopped":          {engine: slowEngine{}, want: true},
		"gone":             {engine: slowEngine{running: 3, last: runtime.ErrNoContainer}, want: true, took: 3 * vanishPoll},
		"noticed later":    {engine: slowEngine{running: 5}, want: true, took: 5 * vanishPoll},
		"runs":             {engine: slowEngine{running: 1e9}, want: false, took: vanishTimeout},
		"does not answer":  {engine: slowEngine{last: errors.New("no answer")}, want: false, took: vanishTimeout},
		"somebody's event": {engine: slowEngine{running: 1e9}, limit: 5 * vanishPoll / 2, want: true, took: 5 * vanishPoll / 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, began := t.Context(), time.Now()
				if c.limit > 0 {
					limited, cancel := context.WithTimeout(ctx, c.limit)
					defer cancel()
					ctx = limited
				}
				if got := stopped(ctx, &c.engine, "id"); got != c.want || time.Since(began) != c.took {
					t.Errorf("%v after %v, want %v after %v", got, time.Since(began), c.want, c.took)
				}
			})
		})
	}
}

// An event may get a container killed before the proxy asks to attach it. The proxy's client still gets the reason, until the container
// runs again.
func TestRefusedContainerIsExplained(t *testing.T) {
	es, e := &Engines{}, &Engine{client: &slowEngine{last: runtime.ErrNoContainer}}
	why := errors.New("there is no such subnet")
	es.killed.set("id", why)
	if err := es.started(t.Context(), e, "id"); !errors.Is(err, why) {
		t.Errorf("a container that was killed: %v", err)
	}
	if err := es.started(t.Context(), e, "other"); err != nil {
		t.Errorf("one that has ended: %v", err)
	}
	es.killed.set("id", nil)
	if err := es.started(t.Context(), e, "id"); err != nil {
		t.Errorf("one that has run since: %v", err)
	}
}

// A busy engine may report a short-lived container as running for many seconds after its end. That is no failure to attach it, unless
// weave has never seen its process.
func TestExitBeforeTheEngineNotices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gone := func(string) (runtime.Target, error) { return runtime.Target{}, netlink.ErrNoTarget }
		es := &Engines{cs: &Containers{Host: Host{Resolve: gone}, records: map[string]record{"attached": {}}}}
		e := &Engine{client: &slowEngine{running: 1e9}}
		for id, want := range map[string]bool{"attached": true, "unseen": false} {
			if got := es.hasExited(t.Context(), e, runtime.Container{ID: id, PID: 7}); got != want {
				t.Errorf("%s has exited: %v, want %v", id, got, want)
			}
		}
	})
}

// shimmedEngine has one running container, which waits in the shim.
type shimmedEngine struct {
	runtime.Engine
	killed bool
}

func (*shimmedEngine) Inspect(_ context.Context, id string) (runtime.Container, error) {
	return runtime.Container{ID: id, PID: 7, Running: true, Entrypoint: []string{"/w/w"}, Labels: map[string]string{"weave": "true"}}, nil
}

func (e *shimmedEngine) Kill(context.Context, string) error {
	e.killed = true
	return nil
}

// A slow disk delays an attach. It must not get the container killed, because Docker then ignores its restart policy.
func TestSlowDiskKillsNoContainer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tries, client := 0, &shimmedEngine{}
		slow := func(string) (runtime.Target, error) { tries++; return runtime.Target{}, store.ErrSlow }
		es := NewEngines(&Containers{Host: Host{Resolve: slow, Ports: &ports.Ports{}, Log: slog.New(slog.DiscardHandler)}, holds: holds{held: map[string]*hold{}}})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _ = es.started(ctx, &Engine{client: client}, "id"); client.killed || tries < 10 {
			t.Errorf("killed %v after %d tries", client.killed, tries)
		}
	})
}
