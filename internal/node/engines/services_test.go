package engines

import (
	"context"
	"testing"

	"weave.example/weave/runtime"
)

// inventory is an engine with a list of containers.
type inventory struct {
	runtime.Engine
	all []runtime.Container
}

func (e inventory) All(context.Context) ([]runtime.Container, error) { return e.all, nil }

func TestHasService(t *testing.T) {
	first := runtime.Container{ID: "first", Labels: map[string]string{
		"com.docker.compose.project": "shop", "com.docker.compose.service": "DB", "com.docker.compose.container-number": "1",
	}}
	e := &Engine{}
	check := func(when string, want bool) {
		t.Helper()
		if got := (Set{e}).HasService("shop/db"); got != want {
			t.Errorf("%s: got %v, want %v", when, got, want)
		}
	}
	if err := e.services.load(t.Context(), inventory{all: []runtime.Container{first}}); err != nil {
		t.Fatal(err)
	}
	e.state.Store(&engineState{})
	check("not connected", false)
	e.state.Store(&engineState{connected: true})
	check("listed", true)
	e.services.notice(runtime.Event{Change: runtime.Created, ID: "first", Service: "shop/db"})
	e.services.notice(runtime.Event{Change: runtime.Created, ID: "second", Service: "shop/db"})
	e.services.notice(runtime.Event{Change: runtime.Removed, ID: "first"})
	check("replaced", true)
	e.services.notice(runtime.Event{Change: runtime.Removed, ID: "second"})
	check("removed", false)
}
