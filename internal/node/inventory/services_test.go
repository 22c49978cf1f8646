package inventory

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime"
)

// inventory is an engine with a list of containers.
type inventory struct {
	runtime.Engine
	all []runtime.Container
	err error
}

func (e inventory) All(context.Context) ([]runtime.Container, error) { return e.all, e.err }

func (inventory) List(context.Context) ([]runtime.Container, error) { return nil, nil }

func (inventory) Watch(_ context.Context, events chan<- runtime.Event) error {
	events <- runtime.Event{Change: runtime.Watching}
	events <- runtime.Event{Change: runtime.Created, ID: "new", Service: "shop/db"}
	return nil
}

// ignoring is an EngineHandler that does nothing.
type ignoring struct{ EngineHandler }

func (ignoring) Event(*Engine, runtime.Event)                         {}
func (ignoring) Listed(context.Context, *Engine, []runtime.Container) {}

func TestFailedInventoryKeepsTheConnection(t *testing.T) {
	e := NewEngine(config.Engines[0], "", inventory{err: errors.New("damaged")}, config.Config{}, slog.New(slog.DiscardHandler))
	if !(Engines{e}).Listing() {
		t.Error("the services count as known before the first connection")
	}
	err := e.watch(t.Context(), ignoring{})
	has, unsure := Engines{e}.HasService("shop/db")
	if err != nil || !has || (Engines{e}).Listing() {
		t.Errorf("the events after the failure are lost: %v", err)
	}
	if !unsure {
		t.Error("the services count as complete after the failure")
	}
}

func TestHasService(t *testing.T) {
	first := runtime.Container{ID: "first", Labels: map[string]string{
		"com.docker.compose.project": "shop", "com.docker.compose.service": "DB", "com.docker.compose.container-number": "1",
	}}
	e := &Engine{}
	check := func(when string, want bool) {
		t.Helper()
		if got, unsure := (Engines{e}).HasService("shop/db"); got != want || unsure {
			t.Errorf("%s: got %v and unsure %v, want %v", when, got, unsure, want)
		}
	}
	if err := e.services.load(t.Context(), inventory{all: []runtime.Container{first}}); err != nil {
		t.Fatal(err)
	}
	e.state.Store(&engineState{optional: true})
	check("without its service", false)
	e.state.Store(&engineState{})
	check("restarting", true)
	e.state.Store(&engineState{connected: true})
	check("listed", true)
	e.services.notice(runtime.Event{Change: runtime.Created, ID: "first", Service: "shop/db"})
	e.services.notice(runtime.Event{Change: runtime.Created, ID: "second", Service: "shop/db"})
	e.services.notice(runtime.Event{Change: runtime.Removed, ID: "first"})
	check("replaced", true)
	e.services.notice(runtime.Event{Change: runtime.Removed, ID: "second"})
	check("removed", false)
}
