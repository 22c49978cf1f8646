package node

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/ticker"
)

// openStore opens the state file.
func (n *node) openStore(_ context.Context, p *part) (err error) {
	_, err = os.Lstat(n.cfg.Paths.Store())
	absent := errors.Is(err, fs.ErrNotExist) && !store.RestorePending(n.cfg.Paths.Store())
	if n.store, err = store.OpenAs(n.cfg.Paths.Store(), api.Version); err != nil {
		return err
	}
	aborted := cluster.AbortJoin(n.store)
	n.found = &checkpoint{absent: absent, records: n.store.List("")}
	p.loop(decide, "watch the disk", n.watchDisk)
	p.operations = []api.Handler{
		api.Query(api.Backup, func(context.Context) ([]byte, error) { return n.store.Backup() }),
		api.Action(api.Restart, n.restart),
	}
	p.describe = func(_ context.Context, d *api.Description) {
		if err := n.store.Check(); err != nil {
			d.AddProblems(api.ProblemDisk, err.Error())
		}
	}
	p.close = func() {
		if n.found != nil {
			n.found.revert(n.store)
		}
		switch err := n.store.Close(); {
		case n.resetting.Load():
			_ = store.Remove(n.store.Path())
		case n.found != nil && n.found.absent: // the files beside it are not from this launch
			_ = os.Remove(n.store.Path())
		case err != nil:
			n.log.Warn("cannot close the state file; the last changes are lost", "err", err)
		}
	}
	return aborted
}

// A checkpoint is the content of the state file at one time.
type checkpoint struct {
	absent  bool // there was no file
	records []store.Save
}

// revert undoes all changes since the checkpoint. It is safe only while no other host has heard of them.
func (c *checkpoint) revert(st *store.Store) {
	saves, had := c.records, map[string]bool{}
	for _, r := range c.records {
		had[r.Key] = true
	}
	for _, r := range st.List("") {
		if !had[r.Key] {
			saves = append(saves, store.Save{Key: r.Key})
		}
	}
	st.Keep(saves...)
}

// diskInterval is how often watchDisk checks the store.
const diskInterval = 5 * time.Second

// watchDisk lets the store repair its file. It logs repairs, when the state can no longer be saved, and when saving works again.
func (n *node) watchDisk(ctx context.Context) error {
	failing := false
	repairs := 0
	for range ticker.Every(ctx, diskInterval) {
		switch err := n.store.Check(); {
		case err != nil && !failing:
			n.log.Warn("the state cannot be saved; containers stay connected, but requests that change something fail", "err", err)
			failing = true
		case err == nil && failing:
			n.log.Info("the state is saved again")
			failing = false
		}
		if now := n.store.Repairs(); now > repairs {
			n.log.Warn("the state file was damaged, changed or removed; it is written anew from memory", "path", n.store.Path())
			repairs = now
		}
	}
	return nil
}

var errRestored = errors.New("weave starts again")

// IsRestored reports whether Run has ended because a backup waits to replace the state, or because it can now open what it has started
// without. The caller then calls Run again.
func IsRestored(err error) bool { return errors.Is(err, errRestored) }

// restart implements api.Restart.
func (n *node) restart(context.Context, api.None) error {
	if !store.RestorePending(n.cfg.Paths.Store()) {
		return api.Invalid("no backup is staged; use 'weave restore'")
	}
	n.log.Info("a backup replaces the state")
	n.startAgain()
	return nil
}

// startAgain ends the daemon so that its caller runs it again.
func (n *node) startAgain() {
	n.restoring.Store(true)
	n.stop()
}
