package docker

import (
	"context"
	"time"

	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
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
	if !w.connected() {
		return
	}
	ctx, done := context.WithTimeout(w.ctx, previewTimeout)
	w.g.Go(func() error {
		defer done()
		if c, err := w.client.Preview(ctx, e.Network, e.ID); err == nil { // otherwise the container gets its name when it runs
			w.previews.Store(e.ID, c)
			w.Ports.Changed(e.ID)
		}
		if _, known := w.Ports.Endpoint(e.ID); !known { // it was deleted meanwhile
			w.previews.Delete(e.ID)
		}
		return nil
	})
	if w.Containers.Contested() { // without the preview, Docker would resolve a copy's names for a moment
		<-ctx.Done()
		return
	}
	wait.Sleep(ctx, previewWait)
}

// Preview implements containers.Quirks.
func (d *Part) Preview(p ports.Port) (name string, labels map[string]string, ok bool) {
	if c, starting := d.previews.Load(p.OwnerID()); starting { // a preview lacks the host name and the aliases
		return c.(runtime.Container).Name, filter.Doubted(c.(runtime.Container).Labels, filter.UnknownNames), true
	}
	return "", filter.Doubted(nil, filter.UnknownNames, filter.UnknownLabels), d.engine != nil && p.Endpoint.ID == p.OwnerID()
}
