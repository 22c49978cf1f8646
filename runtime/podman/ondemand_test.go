package podman

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weave.example/weave/runtime"
)

// startedOnDemand returns an Engine whose command podman runs a script. Its service reports that the container "served" has started.
func startedOnDemand(t *testing.T, script string) *Engine {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "podman"), []byte("#!/bin/sh\n"+script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	e := serve(t, func(w http.ResponseWriter, _ *http.Request, _ string) {
		fmt.Fprint(w, `{"Type":"container","Action":"start","Actor":{"ID":"served"}}`)
	})
	e.own = e.endpoint
	return e
}

// watchAll returns the IDs in the events of a Watch, and its error. It calls each for every event.
func watchAll(t *testing.T, e *Engine, each func(runtime.Event)) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	events := make(chan runtime.Event)
	var err error
	go func() {
		defer close(events)
		err = e.Watch(ctx, events)
	}()
	var ids []string
	for ev := range events {
		ids = append(ids, ev.ID)
		each(ev)
	}
	return strings.Join(ids, " "), err
}

// The events of a service that is started on demand come from the command. They end when a call finds the socket gone.
func TestEventsOfCommand(t *testing.T) {
	e := startedOnDemand(t, `
		for health in healthy healthy unhealthy; do echo '{"Type":"container","Status":"health_status","ID":"a","health_status":"'$health'"}'; done
		echo '{"Type":"container","Status":"rename","ID":"last"}'
		sleep 1000`)
	began := time.Now()
	ids, err := watchAll(t, e, func(ev runtime.Event) {
		if ev.ID != "last" {
			return
		}
		e.Close()
		if err := os.Remove(e.addr); err != nil {
			t.Error(err)
		}
		if _, err := e.Inspect(t.Context(), "a"); err == nil {
			t.Error("a call works without the socket")
		}
	})
	if ids != "4.3.1 a a last" || err == nil || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("the events of %q end after %v with %v", ids, time.Since(began), err)
	}
}

// The service stands in for a command that fails, and serves any endpoint but the user's own.
func TestEventsOfService(t *testing.T) {
	e := startedOnDemand(t, "echo 'Error: not here' >&2; exit 125")
	ignore := func(runtime.Event) {}
	if _, err := watchAll(t, e, ignore); err == nil || !strings.Contains(err.Error(), "'podman events' has ended: Error: not here") {
		t.Errorf("the first watch ends with %v", err)
	}
	if ids, _ := watchAll(t, e, ignore); ids != "4.3.1 served" {
		t.Errorf("after the failure the events are of %q", ids)
	}
	e.own = RootEndpoint
	if ids, _ := watchAll(t, e, ignore); ids != "4.3.1 served" {
		t.Errorf("at another endpoint the events are of %q", ids)
	}
}
