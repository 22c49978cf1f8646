package docker

import (
	"context"

	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

// joined returns the port of an endpoint that Docker has joined to a container. A swarm's tasks do not count.
func (d *Part) joined(endpoint string) (ports.Port, bool) {
	p, _ := d.Ports.Endpoint(endpoint)
	return p, p.Endpoint.Driver == ports.Docker && p.Endpoint.Sandbox != ""
}

// ExpectPorts implements plugin.Finisher.
func (w wiring) ExpectPorts(endpoint string, list []runtime.PublishedPort) {
	if p, ok := w.joined(endpoint); ok {
		w.outlets.expect(p.Endpoint.Sandbox, list)
	}
}

// Finish implements plugin.Finisher.
func (w wiring) Finish(ctx context.Context, endpoint string) {
	w.correctHosts(ctx, endpoint)
	p, ok := w.joined(endpoint)
	if !ok {
		return
	}
	w.outlets.update(p.Endpoint.Sandbox)
	if p.Starting() {
		return
	}
	w.g.Go(func() error { // a new outlet has new random ports
		if c, err := w.client.Inspect(w.ctx, p.ID); err == nil {
			w.outlets.describe(c)
		}
		return nil
	})
}
