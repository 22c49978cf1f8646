package names

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/nodetest"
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
type noChecks struct{ HealthChecks }

func (noChecks) Dir(runtime.Container) string { return "" }

// The health with which names are published follows the engine, whatever the order of events.
func TestHealthFollowsTheEngine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := nodetest.NewBase(t)
		id := strings.Repeat("a", 64)
		c := &oneEngine{ID: id, Running: true, Health: runtime.Healthy, StopSignal: 15, StopTimeout: time.Minute}
		e, events := nodetest.Podman(t, c)
		b.Records.Put(id, inventory.Record{})
		m := openHealth(HealthConfig{Store: b.Store, Records: b.Records, Ports: b.Ports, Engines: inventory.Engines{e}, Checks: noChecks{}})
		nodetest.Run(t, m.Run)
		started := func(context.Context, string) {}
		is := func(after time.Duration, what string, want runtime.Health) {
			t.Helper()
			<-time.After(after)
			synctest.Wait()
			if got := m.ForNames(id); got != string(want) {
				t.Errorf("%s: %q, want %q", what, got, want)
			}
		}
		signal := func(n int, at time.Time) {
			m.Check(e, runtime.Event{Change: runtime.Signalled, ID: id, Signal: n, At: at})
		}

		m.Begin(runtime.Container{ID: id}, started)()
		is(startTimeout/2, "from a hook, without a service", HealthNew)
		is(startTimeout, "without a check", "")
		events <- runtime.Event{Change: runtime.Watching}
		<-e.Reached()
		synctest.Wait()
		m.Begin(runtime.Container{ID: id, Health: runtime.Starting}, started)()
		is(0, "healthy before it was attached", "")

		signal(1, time.Now())
		is(0, "another signal", "")
		signal(15, time.Now())
		is(time.Minute, "the stop signal", runtime.Stopping)
		is(killTimeout, "it lives on", "")

		before := time.Now()
		signal(15, before)
		is(time.Second, "a restart begins", runtime.Stopping)
		c.Started = time.Now()
		c.Health = runtime.Starting
		m.Check(e, runtime.Event{Change: runtime.Started, ID: id})
		is(0, "it has restarted", runtime.Starting)
		signal(15, before)
		is(0, "a signal to its earlier process", runtime.Starting)
		b.Records.Delete(id)
		is(0, "it was removed", "")
	})
}

func TestStateOfEarlierRelease(t *testing.T) {
	nodetest.KeepsFields[condition](t, healthPrefix, `"Health":"starting"`)
}
