package containers

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
)

// oneEngine has one container.
type oneEngine struct {
	runtime.Engine
	runtime.Container
}

func (e *oneEngine) Inspect(context.Context, string) (runtime.Container, error) {
	return e.Container, nil
}

// noChecks is for containers without files.
type noChecks struct{ Checks }

func (noChecks) Dir(runtime.Container) string { return "" }

// The health with which names are published follows the engine, whatever the order of events.
func TestHealthFollowsTheEngine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st, err := store.Open(filepath.Join(t.TempDir(), "state"))
		if err != nil {
			t.Fatal(err)
		}
		defer st.Close()
		id := strings.Repeat("a", 64)
		c := &oneEngine{Container: runtime.Container{ID: id, Running: true, Health: runtime.Healthy, StopSignal: 15, StopTimeout: time.Minute}}
		e := &Engine{Engine: config.Engine{Name: config.EnginePodman, RenamesPlugins: true}, client: c}
		e.state.Store(&engineState{})
		cs := &Containers{Host: Host{Store: st, Checks: noChecks{}}, records: map[string]record{id: {}}, holds: holds{held: map[string]*hold{}}, engines: []*Engine{e}}
		cs.loadHealth()
		go cs.followHealth(t.Context())
		is := func(after time.Duration, what string, want runtime.Health) {
			t.Helper()
			<-time.After(after)
			synctest.Wait()
			if got := cs.conditionOf(id).health(); got != string(want) {
				t.Errorf("%s: %q, want %q", what, got, want)
			}
		}
		signal := func(n int, at time.Time) {
			cs.checkHealth(e, runtime.Event{Change: runtime.Signalled, ID: id, Signal: n, At: at})
		}

		cs.firstHealth(runtime.Container{ID: id})()
		is(startTimeout/2, "from a hook, without a service", names.New)
		is(startTimeout, "without a check", "")
		e.state.Store(&engineState{connected: true})
		cs.firstHealth(runtime.Container{ID: id, Health: runtime.Starting})()
		is(0, "healthy before it was attached", "")

		signal(1, time.Now())
		is(0, "another signal", "")
		signal(15, time.Now())
		is(time.Minute, "the stop signal", runtime.Stopping)
		is(killTimeout, "it lives on", "")

		before := time.Now()
		signal(15, before)
		is(time.Second, "a restart begins", runtime.Stopping)
		c.Started, c.Health = time.Now(), runtime.Starting
		cs.checkHealth(e, runtime.Event{Change: runtime.Started, ID: id})
		is(0, "it has restarted", runtime.Starting)
		signal(15, before)
		is(0, "a signal to its earlier process", runtime.Starting)
	})
}

// Podman's containers join without its service, so that is a problem only if it listens and fails.
func TestOptionalServiceIsNoProblem(t *testing.T) {
	kind := config.Engine{Name: config.EnginePodman, NoService: func(string, string, bool) string { return "" }}
	socket := filepath.Join(t.TempDir(), "socket")
	e := newEngine(kind, "unix://"+socket, nil, config.Config{}, slog.New(slog.DiscardHandler))
	es := &Engines{cs: &Containers{engines: []*Engine{e}}}
	check := func(state string, want int) {
		for _, version := range []string{"", "5.8.0"} {
			e.state.Store(&engineState{version: version})
			e.disconnected(os.ErrDeadlineExceeded)
			var d api.Description
			if es.Describe(t.Context(), &d); len(d.Problems) != want {
				t.Errorf("socket %s, last version %q: got %v, want %d problems", state, version, d.Problems, want)
			}
		}
	}
	check("missing", 0)
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket})
	if err != nil {
		t.Fatal(err)
	}
	check("listening", 1)
	e.auto = true
	check("of an engine that is not used", 0)
	e.auto = false
	l.SetUnlinkOnClose(false)
	l.Close()
	check("left behind", 0)
}
