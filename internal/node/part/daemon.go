package part

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"syscall"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/peer"
)

// A Daemon is what all parts share.
type Daemon struct {
	Cfg      config.Config
	Log      *slog.Logger
	Failures *failure.Board // of Log
	Store    *store.Store
	Found    *Checkpoint // the state to return to if a part cannot be opened; nil once all are open
	Name     peer.Name
	Identity peer.Identity
	All      List

	Stop      context.CancelFunc
	Signalled <-chan struct{} // closed when the caller's context ends; nil unless the host may depart

	Ready      atomic.Bool
	Resetting  atomic.Bool // the state file is removed as the daemon exits
	Leaving    atomic.Bool // the reset also takes the host out of its network
	Departing  atomic.Bool // an ephemeral host leaves its network, and keeps its state
	Restarting atomic.Bool // see StartAgain
}

// An Entry is a part that a daemon may have.
type Entry struct {
	present bool
	job     string // for the error if open fails
	open    func(context.Context, *Part) error
}

// If returns the entry of a part that only some daemons have.
func If(present bool, job string, open func(context.Context, *Part) error) Entry {
	return Entry{present, job, open}
}

// Always returns the entry of a part that every daemon has.
func Always(job string, open func(context.Context, *Part) error) Entry { return If(true, job, open) }

// Open opens the parts that are present, and adds them to the daemon. It stops at the first one that fails.
func (d *Daemon) Open(ctx context.Context, list ...Entry) error {
	for _, e := range list {
		if !e.present {
			continue
		}
		began := time.Now()
		p := &Part{}
		d.All = append(d.All, p)
		if err := e.open(ctx, p); err != nil {
			return fmt.Errorf("%s: %w", e.job, err)
		}
		d.Log.Debug(e.job, "part", "start", "took", time.Since(began))
	}
	return nil
}

// Describe returns what the parts know about this host.
func (d *Daemon) Describe(ctx context.Context, scope api.Scope) *api.Description {
	all := &api.Description{Scope: scope, Ready: d.Ready.Load(), Version: api.Version, Rootless: d.Cfg.Rootless}
	d.All.Describe(ctx, all)
	all.AddProblems(api.ProblemFailure, d.Failures.Texts()...)
	return all
}

// Dismantled reports whether the host's interfaces end with this daemon.
func (d *Daemon) Dismantled() bool { return d.Resetting.Load() || d.Departing.Load() }

// UnlessReset ignores a loop's error during a reset or a departure, which removes the loop's interfaces on purpose.
func (d *Daemon) UnlessReset(loop func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		if err := loop(ctx); !d.Dismantled() {
			return err
		}
		return nil
	}
}

// Continues reports whether the daemon continues an earlier launch, as after a boot or a crash. Nobody may be there to read a refusal, so
// it starts without what the surroundings deny it. Only the parts' open functions may call it.
func (d *Daemon) Continues() bool { return d.Cfg.Resume && !d.Found.Absent }

// StartAgain ends the daemon so that its caller runs it again.
func (d *Daemon) StartAgain() {
	d.Restarting.Store(true)
	d.Stop()
}

// StartWithout reports that the daemon lacks something which it can only take at its start. It starts the daemon again once try succeeds.
func (d *Daemon) StartWithout(p *Part, why error, try func(context.Context, *Part) error, text string) {
	p.Do(Answer, func(ctx context.Context) {
		failure.Resume(ctx, d.Log, why, func() error {
			err := try(ctx, p)
			if err == nil {
				d.StartAgain()
			}
			return err
		}, text)
	})
}

// Probe makes a part of a function that opens and closes sockets. The function must start no process.
func Probe(try func(context.Context) error) func(context.Context, *Part) error {
	return func(ctx context.Context, _ *Part) error {
		syscall.ForkLock.RLock() // a new child would hold the sockets until it executes its program
		defer syscall.ForkLock.RUnlock()
		return try(ctx)
	}
}

// A Checkpoint is the content of the state file at one time.
type Checkpoint struct {
	Absent  bool // there was no file
	Records []store.Save
}

// Revert undoes all changes since the checkpoint. It is safe only while no other host has heard of them.
func (c *Checkpoint) Revert(st *store.Store) {
	saves := c.Records
	had := map[string]bool{}
	for _, r := range c.Records {
		had[r.Key] = true
	}
	for _, r := range st.List("") {
		if !had[r.Key] {
			saves = append(saves, store.Save{Key: r.Key})
		}
	}
	st.Keep(saves...)
}
