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

// The service stands in for a command that cannot run, within the same Watch. It also serves any endpoint but the user's own.
func TestEventsOfService(t *testing.T) {
	const prints = `echo '{"Type":"container","Status":"start","ID":"printed"}'; `
	const fails = "echo 'Error: not here' >&2; exit 125"
	for _, c := range []struct {
		name, script string
		change       func(*testing.T, *Engine)
		ids, end     string
	}{
		{name: "failing command", script: fails, ids: "4.3.1 served"},
		{name: "missing command", script: prints, change: func(t *testing.T, _ *Engine) { t.Setenv("PATH", t.TempDir()) }, ids: "4.3.1 served"},
		{name: "other endpoint", script: prints, change: func(_ *testing.T, e *Engine) { e.own = RootEndpoint }, ids: "4.3.1 served"},
		{name: "command that has worked", script: prints + fails, ids: "4.3.1 printed", end: "'podman events' has ended: Error: not here"},
	} {
		t.Run(c.name, func(t *testing.T) {
			e := startedOnDemand(t, c.script)
			if c.change != nil {
				c.change(t, e)
			}
			ids, err := watchAll(t, e, func(runtime.Event) {})
			if ids != c.ids || err == nil || !strings.Contains(err.Error(), c.end) {
				t.Errorf("the events of %q end with %v, want %q and %q", ids, err, c.ids, c.end)
			}
		})
	}
}
