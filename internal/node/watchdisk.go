package node

import (
	"context"
	"time"

	"weave.example/weave/internal/ticker"
)

// diskInterval is how often watchDisk checks the store.
const diskInterval = 5 * time.Second

// watchDisk logs when the state can no longer be saved, and when saving works again.
func (n *node) watchDisk(ctx context.Context) error {
	failing := false
	for range ticker.Every(ctx, diskInterval) {
		switch err := n.store.Fault(); {
		case err != nil && !failing:
			n.log.Warn("the state cannot be saved; containers stay connected, but requests that change something fail", "err", err)
			failing = true
		case err == nil && failing:
			n.log.Info("the state is saved again")
			failing = false
		}
	}
	return nil
}
