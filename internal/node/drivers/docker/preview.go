package docker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

// previewTimeout is how long a container's start waits for its preview.
const previewTimeout = 2 * time.Second

// preview finds the name and labels of the container for which Docker has created an endpoint, and lends them to it. Docker reports the
// container only once its program runs. The policy would hold back its first packets until then, and a short job would stay nameless.
// Docker lists the endpoint only after CreateEndpoint.
func (w wiring) preview(e ports.Endpoint) {
	if !w.engine.Connected() {
		return
	}
	ctx, done := context.WithTimeout(w.ctx, previewTimeout)
	defer done()
	if c, err := w.client.Preview(ctx, e.Network, e.ID); err == nil { // otherwise the container gets its name when it runs
		w.Records.SetPreview(e.ID, c)
	}
	if _, known := w.Ports.Endpoint(e.ID); !known { // it was deleted meanwhile
		w.Records.DeletePreview(e.ID)
	}
}

// refuseLabels returns why the labels of an endpoint's preview must keep its container from starting. t is its namespace, and introduced the
// result of attach.Ways.Introduce. Docker may forget the container's network then, which is better than a start without its rules.
func (w wiring) refuseLabels(endpoint string, t runtime.Target, introduced error) error {
	c := w.Records.Preview(endpoint)
	if c == nil {
		return nil
	}
	err := attach.CheckLabels(*c)
	switch {
	case err != nil:
	case c.Labels[runtime.LabelOut] != "" && t.ID.IsZero():
		err = fmt.Errorf("the label %s needs Docker 28 or later, which shows weave the container before its first packet; "+
			"upgrade Docker, or use an internal network", runtime.LabelOut)
	case runtime.Restricted(c.Labels) && errors.Is(introduced, api.ErrUnenforced):
		err = introduced
	default:
		return nil
	}
	return fmt.Errorf("weave cannot restrict the container as its labels ask: %w", err)
}
