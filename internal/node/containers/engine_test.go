package containers

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime"
)

// goneEngine is unreachable and counts the attempts to connect.
type goneEngine struct {
	runtime.Engine
	asked int
}

func (e *goneEngine) Watch(context.Context, chan<- runtime.Event) error {
	e.asked++
	return errors.New("nobody is there")
}

// An engine whose socket is gone may be restarting, so the first retries are quick.
func TestEngineThatStartsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		client := &goneEngine{}
		e := newEngine(config.Engines[0], "unix:///nowhere/docker.sock", client, config.Config{}, slog.New(slog.DiscardHandler))
		e.run(ctx, &Engines{cs: &Containers{}})
		if client.asked < 4 {
			t.Errorf("in two seconds it was looked for %d times", client.asked)
		}
	})
}

func TestEngineOverSSH(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		client := &goneEngine{}
		e := newEngine(config.Engines[1], "ssh://core@localhost/s", client, config.Config{}, slog.New(slog.DiscardHandler))
		e.run(ctx, &Engines{cs: &Containers{}})
		if client.asked > 80 {
			t.Errorf("%d logins in an hour, want about one a minute", client.asked)
		}
		cs := &Containers{engines: []*Engine{e}}
		if _, answers := cs.askEngines(t.Context(), "web", (*Engine).inspect); answers != "podman is not reachable: nobody is there" {
			t.Errorf("the user reads %q, want the reason", answers)
		}
	})
}
