package node

import (
	"context"
	"errors"
	"io"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/ticker"
)

// errRestored makes the daemon exit with an error, so that its supervisor restarts it.
var errRestored = errors.New("weave starts again, with the restored state")

// Backup implements api.States.
func (n *node) Backup(w io.Writer) error { return n.store.Backup(w) }

// Restart implements api.States.
func (n *node) Restart() error {
	if !store.RestorePending(n.cfg.Paths.Store()) {
		return api.BadRequest("no state waits to take the place of the present one: use 'weave restore'")
	}
	n.restoring.Store(true)
	n.stop()
	return nil
}

// Backup writes a copy of the state file to w. It is for a daemon that is not running.
func Backup(stateDir string, w io.Writer) error {
	return store.BackupFile(config.Paths{State: stateDir}.Store(), w)
}

// Restore stages a backup, which replaces the state file when the daemon next starts.
func Restore(stateDir string, backup io.Reader) error {
	return store.Restore(config.Paths{State: stateDir}.Store(), backup)
}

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

// removeState removes the state file. The log stays.
func removeState(dir string) error {
	return store.Remove(config.Paths{State: dir}.Store())
}
