package docker

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"
)

// dockerFirstTimeout limits how long IP forwarding waits for Docker.
const dockerFirstTimeout = 2 * time.Minute

// ForwardFirst keeps the host's IP forwarding as it is until a Docker that is about to start has done so. Docker sets the policy of
// FORWARD to DROP only if it turns forwarding on itself. At boot its socket listens before it runs. The method must be called before the host
// is exposed.
func (d *Part) ForwardFirst(ctx context.Context, g *errgroup.Group) {
	if d.engine == nil || d.Bridge == nil || !d.engine.Listens() {
		return
	}
	resume := d.Bridge.DeferForwarding()
	g.Go(func() error {
		select {
		case <-ctx.Done():
			return nil
		case <-d.engine.Reached():
		case <-time.After(dockerFirstTimeout):
		}
		_ = resume() // the bridge reports its failure
		return nil
	})
}
