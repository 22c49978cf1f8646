package docker

import (
	"context"
	"time"

	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/wait"
)

const (
	// previewWait is how long a container's start waits for its preview, which may take previewTimeout.
	previewWait    = 500 * time.Millisecond
	previewTimeout = 2 * time.Second
)

// preview finds the name and labels of the container for which Docker has created an endpoint, and lends them to it. Docker reports the
// container only once its program runs. The policy would hold back its first packets until then, and a short job would stay nameless.
// Docker lists the endpoint only after CreateEndpoint.
func (w wiring) preview(e ports.Endpoint) {
	if !w.engine.Connected() {
		return
	}
	ctx, done := context.WithTimeout(w.ctx, previewTimeout)
	w.g.Go(func() error {
		defer done()
		if c, err := w.client.Preview(ctx, e.Network, e.ID); err == nil { // otherwise the container gets its name when it runs
			w.Records.SetPreview(e.ID, c)
		}
		if _, known := w.Ports.Endpoint(e.ID); !known { // it was deleted meanwhile
			w.Records.DeletePreview(e.ID)
		}
		return nil
	})
	if w.Contested() { // without the preview, Docker would resolve a copy's names for a moment
		<-ctx.Done()
		return
	}
	wait.Sleep(ctx, previewWait)
}
