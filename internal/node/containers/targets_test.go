package containers

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"
	"testing/synctest"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// emptyEngine has no containers, and counts the questions about them.
type emptyEngine struct {
	runtime.Engine
	events chan runtime.Event
	asked  int
}

func (e *emptyEngine) Inspect(context.Context, string) (runtime.Container, error) {
	e.asked++
	return runtime.Container{}, runtime.ErrNoContainer
}

func (e *emptyEngine) Watch(_ context.Context, out chan<- runtime.Event) error {
	for ev := range e.events {
		out <- ev
	}
	return nil
}

// A service's target is looked up every few seconds, and Podman's service logs each request. So an engine is asked again only after an event.
func TestTargetIsAskedForOnce(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	st, err := store.Open(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	all, err := ports.Open(t.Context(), ports.Config{Default: &oneSpace{}, Segments: noSegments{}, Store: st, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		client := &emptyEngine{events: make(chan runtime.Event)}
		defer close(client.events)
		e := newEngine(config.Engines[1], "tcp://engine:1", client, config.Config{}, log)
		e.state.Store(&engineState{connected: true})
		e.markTried()
		none := func(string) (runtime.Target, error) { return runtime.Target{}, netlink.ErrNoTarget }
		cs := &Containers{Host: Host{Resolve: none, Ports: all, Log: log}, engines: []*Engine{e}}
		go func() { _ = e.watch(t.Context(), NewEngines(cs)) }()
		for want := 1; want <= 2; want++ {
			for range 3 {
				cs.AddressesOf(t.Context(), "web")
			}
			if client.asked != want {
				t.Errorf("after %d events the engine was asked %d times, want %d", want-1, client.asked, want)
			}
			client.events <- runtime.Event{Change: runtime.NetworksChanged}
			synctest.Wait()
		}
	})
}
