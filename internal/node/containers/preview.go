package containers

import (
	"context"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime"
)

// previewWait is how long a container's start waits for its preview.
const previewWait = 100 * time.Millisecond

// A previewer is an engine that can describe a container while it starts.
type previewer interface {
	Preview(ctx context.Context, id string) (runtime.Container, error)
}

// preview finds the name and labels of the container that Docker starts in a namespace, and lends them to its endpoint. Docker reports the
// container only once its program runs, which is too late for the policy's verdict on its first packets, and for the flows of a short job.
// Before Docker 28 there is no namespace yet. The caller should call wait before it lets Docker go on.
func (w dockerPorts) preview(endpoint string, t runtime.Target) (wait func()) {
	docker := w.engine(config.EngineDocker)
	if docker == nil || t.ID.IsZero() || !docker.state.Load().connected {
		return func() {}
	}
	ctx, done := context.WithTimeout(w.ctx, inspectTimeout)
	w.g.Go(func() error {
		defer done()
		engine, can := docker.client.(previewer)
		if id, _ := w.startingIn(t); can && id != "" {
			if c, err := engine.Preview(ctx, id); err == nil { // otherwise the container gets its name when it runs
				w.previews.Store(endpoint, c)
				w.Ports.Changed(endpoint)
			}
		}
		if _, known := w.Ports.Endpoint(endpoint); !known { // it was deleted meanwhile
			w.previews.Delete(endpoint)
		}
		return nil
	})
	return func() { sleep(ctx, previewWait) }
}
