package containers

import (
	"context"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
)

// previewWait is how long a container's start waits for its preview.
const previewWait = 500 * time.Millisecond

// A previewer is an engine that can describe a container while it starts.
type previewer interface {
	Preview(ctx context.Context, network, endpoint string) (runtime.Container, error)
}

// preview finds the name and labels of the container for which Docker has created an endpoint, and lends them to it. Docker reports the
// container only once its program runs. The policy would hold back its first packets until then, and a short job would stay nameless.
// The caller should call wait before it lets Docker go on.
func (w dockerPorts) preview(e ports.Endpoint) (wait func()) {
	docker := w.engine(config.EngineDocker)
	if docker == nil || !docker.state.Load().connected {
		return func() {}
	}
	ctx, done := context.WithTimeout(w.ctx, inspectTimeout)
	w.g.Go(func() error {
		defer done()
		if engine, can := docker.client.(previewer); can {
			if c, err := engine.Preview(ctx, e.Network, e.ID); err == nil { // otherwise the container gets its name when it runs
				w.previews.Store(e.ID, c)
				w.Ports.Changed(e.ID)
			}
		}
		if _, known := w.Ports.Endpoint(e.ID); !known { // it was deleted meanwhile
			w.previews.Delete(e.ID)
		}
		return nil
	})
	return func() { sleep(ctx, previewWait) }
}
