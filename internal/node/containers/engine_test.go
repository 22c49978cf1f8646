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

// goneEngine counts how often it is looked for.
type goneEngine struct {
	runtime.Engine
	asked int
}

func (e *goneEngine) Watch(context.Context, chan<- runtime.Event) error {
	e.asked++
	return errors.New("nobody is there")
}

// An engine whose socket is gone may be starting again: it is looked for often at first.
func TestEngineThatStartsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		edge := &goneEngine{}
		l := newEngine(config.Engines[0], "unix:///nowhere/docker.sock", edge, config.Config{}, slog.New(slog.DiscardHandler))
		l.run(ctx, nil)
		if edge.asked < 4 {
			t.Errorf("in two seconds it was looked for %d times", edge.asked)
		}
	})
}

func TestEngineOverSSH(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		edge := &goneEngine{}
		l := newEngine(config.Engines[1], "ssh://core@localhost/s", edge, config.Config{}, slog.New(slog.DiscardHandler))
		l.run(ctx, nil)
		if edge.asked > 80 {
			t.Errorf("%d logins in an hour, want about one a minute", edge.asked)
		}
		cs := &Containers{engines: []*engine{l}}
		if _, answers, _ := cs.findContainer(t.Context(), "web"); answers != "podman is not reachable: nobody is there" {
			t.Errorf("the user reads %q, want the reason", answers)
		}
	})
}
