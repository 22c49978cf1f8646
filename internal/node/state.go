package node

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/join"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/internal/node/wiring/keeper"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/ticker"
)

func (n *node) makeDirs(context.Context, *part.Part) error {
	if err := os.MkdirAll(n.Cfg.Paths.State, 0o700); err != nil {
		return err
	}
	return os.MkdirAll(n.Cfg.Paths.Run, 0o700)
}

// inheritTaps takes a user's TAPs from the previous daemon's keeper, for package wiring. It must precede openStore, because a keeper
// may close them when the state file is opened.
func (n *node) inheritTaps(_ context.Context, p *part.Part) error {
	n.closeTaps = n.keeper.Inherit(keeper.Tap)
	p.Close = n.closeTaps
	return nil
}

// recall reads the saved state, and takes the range from it.
func (n *node) recall(context.Context, *part.Part) (err error) {
	if n.memory, err = cluster.Recall(n.Store, n.Cfg); err != nil {
		return err
	}
	n.Name = n.memory.Name
	n.Identity = n.memory.Identity
	n.Cfg.Addresses, err = n.Cfg.Addresses.InRange(cluster.TakenRange(n.Store.Get))
	return err
}

// redeem begins a join, unless this host has used the invitation before.
func (n *node) redeem(ctx context.Context, p *part.Part) (err error) {
	n.invited, err = join.Redeem(ctx, n.Daemon, &n.memory, p)
	return err
}

// chooseMTU sets the initial MTU for --mtu auto.
func (n *node) chooseMTU(context.Context, *part.Part) (err error) {
	n.Cfg.MTU, err = wiring.FirstMTU(n.Store)
	return err
}

// openStore opens the state file.
func (n *node) openStore(_ context.Context, p *part.Part) (err error) {
	_, err = os.Lstat(n.Cfg.Paths.Store())
	absent := errors.Is(err, fs.ErrNotExist) && !store.RestorePending(n.Cfg.Paths.Store())
	if n.Store, err = store.OpenAs(n.Cfg.Paths.Store(), api.Version); err != nil {
		return err
	}
	aborted := cluster.AbortJoin(n.Store)
	n.Found = &part.Checkpoint{Absent: absent, Records: n.Store.List("")}
	p.Loop(part.Decide, "watch the disk", n.watchDisk)
	p.Operations = []api.Handler{
		api.Query(api.Backup, func(context.Context) ([]byte, error) { return n.Store.Backup() }),
		api.Action(api.Restart, n.restart),
	}
	p.Describe = func(_ context.Context, d *api.Description) {
		if err := n.Store.Check(); err != nil {
			d.AddProblems(api.ProblemDisk, err.Error())
		}
	}
	p.Close = func() {
		if n.Found != nil {
			n.Found.Revert(n.Store)
		}
		switch err := n.Store.Close(); {
		case n.Resetting.Load():
			_ = store.Remove(n.Store.Path())
		case n.Found != nil && n.Found.Absent: // the files beside it are not from this launch
			_ = os.Remove(n.Store.Path())
		case err != nil:
			n.Log.Warn("cannot close the state file; the last changes are lost", "err", err)
		}
	}
	return aborted
}

// diskInterval is how often watchDisk checks the store.
const diskInterval = 5 * time.Second

// watchDisk lets the store repair its file. It logs repairs, when the state can no longer be saved, and when saving works again.
func (n *node) watchDisk(ctx context.Context) error {
	failing := false
	repairs := 0
	for range ticker.Every(ctx, diskInterval) {
		switch err := n.Store.Check(); {
		case err != nil && !failing:
			n.Log.Warn("the state cannot be saved; containers stay connected, but requests that change something fail", "err", err)
			failing = true
		case err == nil && failing:
			n.Log.Info("the state is saved again")
			failing = false
		}
		if now := n.Store.Repairs(); now > repairs {
			n.Log.Warn("the state file was damaged, changed or removed; it is written anew from memory", "path", n.Store.Path())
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
	if !store.RestorePending(n.Cfg.Paths.Store()) {
		return api.Invalid("no backup is staged; use 'weave restore'")
	}
	n.Log.Info("a backup replaces the state")
	n.StartAgain()
	return nil
}
