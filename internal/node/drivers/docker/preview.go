package docker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

const (
	// previewTimeout is how long a container's start waits for an answer of Docker that it can do without.
	previewTimeout = 2 * time.Second
	// labelsTimeout is how long it waits for its labels. The rest of plugin.Timeout is for enforcing them.
	labelsTimeout = 15 * time.Second
)

// errNoAPI refuses an endpoint while Docker cannot be asked for its preview.
var errNoAPI = errors.New("weave cannot reach Docker's API, and so cannot read the container's labels")

// introduce puts the labels of an endpoint's container in force, or returns why that must not start. t is its namespace. Docker may forget
// the container's network then, which is better than a start without its rules. The error wraps none, because the plugin would answer
// Join in the driver's place after a timeout.
func (w wiring) introduce(ctx context.Context, p ports.Port, t runtime.Target) error {
	const refusal = "weave cannot restrict the container as its labels ask: %v"
	labels, err := w.preview(ctx, p.Endpoint)
	if err != nil {
		return fmt.Errorf(refusal, err)
	}
	if labels[runtime.LabelOut] != "" && t.ID.IsZero() {
		return fmt.Errorf(refusal, "the label "+runtime.LabelOut+" needs Docker 28 or later, which shows weave the container before its "+
			"first packet; upgrade Docker, or use an internal network")
	}
	err = w.Ways.Introduce(ctx, p, t)
	if err != nil && runtime.Restricted(labels) {
		return fmt.Errorf(refusal, err)
	}
	if err != nil {
		w.Log.Warn("cannot put the policy in force for a container; trying again when it runs", "endpoint", p.Endpoint.ID, "err", err)
	}
	return nil
}

// preview finds the name and labels of the container for which Docker has created an endpoint, checks the labels, and lends both to the
// endpoint. Docker reports the container only once its program runs, and lists the endpoint only after CreateEndpoint.
//
// A dockerd that restarts its containers answers only afterwards. These have run before, so the policy knows from their records whether an
// unknown container must stay closed.
func (w wiring) preview(ctx context.Context, e ports.Endpoint) (labels map[string]string, err error) {
	if !w.engine.Connected() && w.client.Silent(ctx, restoreTimeout) {
		return nil, nil
	}
	limited, cancel := context.WithTimeout(ctx, labelsTimeout)
	defer cancel()
	c, err := w.client.Preview(limited, e.Network, e.ID)
	if errors.Is(err, runtime.ErrNoContainer) || err != nil && ctx.Err() != nil { // a swarm's load balancer, or this daemon stops
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("they cannot be read: %w; try again when Docker answers", err)
	}
	if err := w.Ways.Sequence.Policy.CheckLabels(ctx, c.Labels); err != nil {
		return nil, err
	}
	w.Records.SetPreview(e.ID, c)
	if _, known := w.Ports.Endpoint(e.ID); !known { // it was deleted meanwhile
		w.Records.DeletePreview(e.ID)
	}
	return c.Labels, nil
}
