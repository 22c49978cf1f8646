package containers

import (
	"context"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/node/config"
)

// dockerFirstTimeout limits how long IP forwarding waits for Docker.
const dockerFirstTimeout = 2 * time.Minute

// LetDockerForwardFirst keeps the host's IP forwarding as it is until a Docker that is about to start has done so. Docker sets the policy of
// FORWARD to DROP only if it turns forwarding on itself. At boot its socket listens before it runs. The method must be called before the host
// is exposed.
func (cs *Containers) LetDockerForwardFirst(ctx context.Context, g *errgroup.Group) {
	e := cs.engine(config.EngineDocker)
	if e == nil || cs.Bridge == nil {
		return
	}
	if path, isUnix := strings.CutPrefix(e.endpoint, "unix://"); !isUnix || !listens(path) {
		return
	}
	resume := cs.Bridge.DeferForwarding()
	g.Go(func() error {
		select {
		case <-ctx.Done():
			return nil
		case <-e.reached:
		case <-time.After(dockerFirstTimeout):
		}
		for _, w := range resume() {
			cs.Log.Warn(w)
		}
		return nil
	})
}
