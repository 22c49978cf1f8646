package drivers

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/nodetest"
	"weave.example/weave/internal/node/wiring/ports"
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
				ctx := t.Context()
				began := time.Now()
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
	es := &Watcher{}
	e, _ := nodetest.Podman(t, &slowEngine{last: runtime.ErrNoContainer})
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
		es := testWatcher(t, gone)
		es.Records.Put("attached", inventory.Record{})
		e, _ := nodetest.Podman(t, &slowEngine{running: 1e9})
		for id, want := range map[string]bool{"attached": true, "unseen": false} {
			if got := es.hasExited(t.Context(), e, runtime.Container{ID: id, PID: 7}); got != want {
				t.Errorf("%s has exited: %v, want %v", id, got, want)
			}
		}
	})
}

// The event of a container's exit may cancel an attach that has just missed its process. The proxy's client must not get that error:
// an earlier job may have attached the container, and its program may have succeeded.
func TestExitCancelsAttach(t *testing.T) {
	e, _ := nodetest.Podman(t, &shimmedEngine{})
	c, _ := e.Client().Inspect(t.Context(), "id")
	for name, attach := range map[string]func(context.Context, *Watcher) error{
		"started": func(ctx context.Context, w *Watcher) error { return w.started(ctx, e, c.ID) },
		"listed":  func(ctx context.Context, w *Watcher) error { return w.joinListed(ctx, c) },
	} {
		ctx, cancel := context.WithCancel(t.Context())
		w := testWatcher(t, func(string) (runtime.Target, error) {
			cancel()
			return runtime.Target{}, netlink.ErrNoTarget
		})
		if err := attach(ctx, w); !errors.Is(err, context.Canceled) {
			t.Errorf("%s: %v, want a cancelled job", name, err)
		}
	}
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
		tries := 0
		client := &shimmedEngine{}
		slow := func(string) (runtime.Target, error) { tries++; return runtime.Target{}, store.ErrSlow }
		es := testWatcher(t, slow)
		e, _ := nodetest.Podman(t, client)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_ = es.started(ctx, e, "id")
		if client.killed || tries < 10 {
			t.Errorf("killed %v after %d tries", client.killed, tries)
		}
	})
}

// testWatcher returns a Watcher on a kernel that finds namespaces with find. It cannot attach anything.
func testWatcher(t *testing.T, find func(string) (runtime.Target, error)) *Watcher {
	b := nodetest.NewBase(t)
	b.Kernel.Find = find
	return newWatcher(Deps{
		Records: b.Records, Ports: b.Ports, Singles: names.NewClaims(names.ClaimsConfig{}),
		Naming:  &names.Registrar{Records: b.Records, Singles: names.NewClaims(names.ClaimsConfig{})},
		Targets: &attach.Finder{Ports: b.Ports}, Log: nodetest.Quiet,
	}, nil, nil)
}

// refusing is a Driver that cannot complete its ports.
type refusing struct{ noDriver }

func (refusing) Started(context.Context, runtime.Container) error { return errors.New("refused") }

// A container that waits for its network is killed after a failure. One that has it runs on.
func TestOnlyWaitingContainersAreKilled(t *testing.T) {
	for _, attached := range []bool{false, true} {
		w := testWatcher(t, nil)
		w.Drivers = map[string]Driver{"": refusing{}}
		c := nodetest.Container(7, "")
		if attached {
			nodetest.Base{Records: w.Records, Ports: w.Ports}.Attach(t, c, 0, "10.32.0.1/12")
			w.Records.Update(c.ID, func(r *inventory.Record) { r.Places = inventory.Places{{Got: netip.MustParsePrefix("10.32.0.1/12")}} })
		}
		client := &shimmedEngine{}
		e, _ := nodetest.Podman(t, client)
		if err := w.started(t.Context(), e, c.ID); err == nil || client.killed == attached {
			t.Errorf("attached %v: killed %v, error %v", attached, client.killed, err)
		}
	}
}

// A leased port that has not got its container is a problem until it has.
func TestUnassignedPortIsProblem(t *testing.T) {
	w := testWatcher(t, nil)
	w.Drivers = map[string]Driver{"": refusing{}}
	c := nodetest.Container(7, "web")
	e := ports.Endpoint{Driver: ports.Docker, ID: strings.Repeat("e", 64)}
	c.Endpoints = []runtime.Endpoint{{ID: e.ID, Network: "shop"}}
	w.Ports.Import(ports.Request{Owner: e.ID, Endpoint: e})
	_ = w.joinStarted(t.Context(), c)
	for _, want := range []int{1, 0} {
		w.reconcile()
		if got := *w.conditions.problems.Load(); len(got) != want {
			t.Errorf("the problems are %v, want %d", got, want)
		}
		w.Ports.Assign(e.ID, c.ID)
	}
}
