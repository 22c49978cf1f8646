package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
)

const (
	notRunning         = "Weave is not running."
	exitPollInterval   = 5 * time.Millisecond // in an upgrade, traffic waits for the next launch
	stopRequestTimeout = 5 * time.Second      // for the answer to the stop request
	stopTimeout        = 10 * time.Second     // after the stop request, and again after SIGTERM
	killTimeout        = 2 * time.Second
	notInCluster       = "ERROR: weave is not running; unable to remove from cluster.\n" +
		"Re-launch weave before reset or use --force to override."
)

// stop ends the daemon and its supervisor and returns when both are gone.
func (inv *invocation) stop(c *cli.Context) error {
	inv.warnProxied(c.Context)
	running, err := inv.stopForGood(c.Context)
	if err == nil && !running {
		fmt.Fprintln(inv.stderr, notRunning)
		inv.printOtherDaemon()
	}
	return err
}

// stopForGood is like ensureStopped, but also keeps systemd from starting the daemon again, now or at boot.
func (inv *invocation) stopForGood(ctx context.Context) (bool, error) {
	inv.adoptLaunch()
	unit := inv.stopUnit(ctx)
	unmarked := inv.dirs.unmark()
	running, err := inv.ensureStopped(ctx)
	if err == nil && unmarked != nil {
		inv.warn("weave will start again at boot: %v", inv.dirs.explain(unmarked))
	}
	return running || unit, err
}

// printOtherDaemon mentions another user's daemon after a command found nothing to do.
func (inv *invocation) printOtherDaemon() {
	if other := inv.otherDaemonHint(); other != "" {
		fmt.Fprintln(inv.stderr, other)
	}
}

// ensureStopped stops the daemon by a request, then by SIGTERM, then by SIGKILL. It reports whether a daemon was running.
func (inv *invocation) ensureStopped(ctx context.Context) (bool, error) {
	ask, cancel := context.WithTimeout(ctx, stopRequestTimeout)
	defer cancel()
	err := inv.client().Stop(ask)
	if _, refused := errors.AsType[*api.StatusError](err); refused || errors.Is(err, os.ErrPermission) {
		return true, err
	}
	holders, lockErr := inv.dirs.holders()
	if lockErr != nil {
		return false, lockErr
	}
	if errors.Is(err, api.ErrNotRunning) && len(holders) == 0 {
		return false, nil
	}
	if err == nil && inv.waitGone(ctx, stopTimeout) {
		return true, nil
	}
	for _, step := range []struct {
		signal syscall.Signal
		grace  time.Duration
	}{{syscall.SIGTERM, stopTimeout}, {syscall.SIGKILL, killTimeout}} {
		pids, _ := inv.dirs.holders() // the supervisor first, which passes SIGTERM on
		for _, pid := range pids {
			if pid > 1 {
				_ = syscall.Kill(pid, step.signal)
				_ = syscall.Kill(pid, syscall.SIGCONT) // a stopped process handles no signal
			}
		}
		if inv.waitGone(ctx, step.grace) {
			return true, nil
		}
	}
	return true, fmt.Errorf("cannot stop weave: its processes do not end; see %s", inv.dirs.logPath())
}

// waitGone waits up to grace until no process holds the lock, and reports whether that happened.
func (inv *invocation) waitGone(ctx context.Context, grace time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	return pollUntil(ctx, exitPollInterval, func() bool {
		holders, err := inv.dirs.holders()
		return err == nil && len(holders) == 0
	})
}
