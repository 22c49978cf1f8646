package nodetest

import (
	"context"
	"testing"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/runtime"
)

// Podman returns an engine of that kind, with a client that needs only the methods that the test uses. It is not connected until it has
// sent the event runtime.Watching.
func Podman(tb testing.TB, client runtime.Engine) (_ *inventory.Engine, events chan<- runtime.Event) {
	c := watched{client, make(chan runtime.Event)}
	e := inventory.NewEngine(config.Engines[1], "tcp://engine:1", c, config.Config{}, Quiet)
	Run(tb, func(ctx context.Context) error {
		e.Follow(ctx, Ignore{})
		return nil
	})
	return e, c.events
}

type watched struct {
	runtime.Engine
	events chan runtime.Event
}

func (watched) List(context.Context) ([]runtime.Container, error) { return nil, nil }

func (w watched) Watch(ctx context.Context, out chan<- runtime.Event) error {
	for {
		select {
		case ev := <-w.events:
			out <- ev
		case <-ctx.Done():
			return nil
		}
	}
}

// Ignore is an inventory.EngineHandler that does nothing.
type Ignore struct{}

func (Ignore) Event(*inventory.Engine, runtime.Event)                         {}
func (Ignore) Listed(context.Context, *inventory.Engine, []runtime.Container) {}
func (Ignore) Lost(context.Context, *inventory.Engine)                        {}
