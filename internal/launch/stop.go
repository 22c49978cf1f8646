package launch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/wait"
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

// Stop ends the daemon and its supervisor, and returns when both are gone. The daemon does not start at the next boot.
func (h *Host) Stop(ctx context.Context) error {
	running, err := h.StopForGood(ctx)
	if err == nil && !running {
		fmt.Fprintln(h.Stderr, notRunning)
		h.printOtherDaemon()
	}
	return err
}

// StopForGood is like EnsureStopped, but also keeps systemd from starting the daemon again, now or at boot.
func (h *Host) StopForGood(ctx context.Context) (bool, error) {
	var unmarked error
	running, err := h.stopWith(ctx, func() { unmarked = h.Dirs.unmark() })
	if err == nil && unmarked != nil {
		h.Warn("cannot turn off the start at boot, so weave will start again then: %v", h.Dirs.Explain(unmarked))
	}
	return running, err
}

// StopUntilBoot is like StopForGood, but a marked launch comes back at boot.
func (h *Host) StopUntilBoot(ctx context.Context) (bool, error) {
	return h.stopWith(ctx, func() {})
}

// stopWith stops the unit and the daemon. It calls then once systemd will not restart the daemon, and again after the daemon, which may
// have saved its launch meanwhile.
func (h *Host) stopWith(ctx context.Context, then func()) (bool, error) {
	unit := h.stopUnit(ctx)
	then()
	running, err := h.EnsureStopped(ctx)
	then()
	if unit {
		_, _ = Systemctl(ctx, "stop", Alone, daemonUnit) // wait until systemd agrees
	}
	_ = fileutil.Remove(h.Dirs.environmentPath()) // the next launch replaces it
	return running || unit, err
}

// printOtherDaemon mentions another user's daemon after a command found nothing to do.
func (h *Host) printOtherDaemon() {
	if other := h.OtherDaemonHint(); other != "" {
		fmt.Fprintln(h.Stderr, other)
	}
}

// EnsureStopped stops the daemon by a request, then by SIGTERM, then by SIGKILL. It reports whether a daemon was running.
func (h *Host) EnsureStopped(ctx context.Context) (bool, error) {
	supervisor := h.supervisorPID()
	running, err := h.releaseLocks(ctx)
	if err == nil {
		awaitExit(ctx, supervisor)
	}
	return running, err
}

// supervisorPID returns the PID of the running daemon's supervisor, or 0.
func (h *Host) supervisorPID() int {
	if pids, _ := h.Dirs.Holders(); len(pids) == 2 {
		return pids[0]
	}
	return 0
}

// awaitExit waits for the end of a supervisor that has released its locks. pid may be 0.
func awaitExit(ctx context.Context, pid int) {
	ctx, cancel := context.WithTimeout(ctx, killTimeout)
	defer cancel()
	wait.Until(ctx, exitPollInterval, func() bool {
		_, err := os.Readlink(filepath.Join("/proc", strconv.Itoa(pid), "exe")) // a zombie has none
		return err != nil
	})
}

// releaseLocks is like EnsureStopped, but returns as soon as no process holds a lock.
func (h *Host) releaseLocks(ctx context.Context) (bool, error) {
	ask, cancel := context.WithTimeout(ctx, stopRequestTimeout)
	defer cancel()
	err := client.Do(ask, h.Client(), api.Stop, api.None{})
	if _, refused := errors.AsType[*api.Error](err); refused || errors.Is(err, os.ErrPermission) {
		return true, err
	}
	holders, lockErr := h.Dirs.Holders()
	if lockErr != nil {
		return false, lockErr
	}
	if errors.Is(err, client.ErrNotRunning) && len(holders) == 0 {
		return false, nil
	}
	if err == nil && h.waitGone(ctx, stopTimeout) {
		return true, nil
	}
	_ = os.WriteFile(h.Dirs.stayPath(), nil, 0o600) // the stop matters more
	defer os.Remove(h.Dirs.stayPath())
	for _, step := range []struct {
		signal syscall.Signal
		grace  time.Duration
	}{{syscall.SIGTERM, stopTimeout}, {syscall.SIGKILL, killTimeout}} {
		pids, _ := h.Dirs.Holders() // the supervisor first, which passes SIGTERM on
		for _, pid := range pids {
			if pid > 1 {
				_ = syscall.Kill(pid, step.signal)
				_ = syscall.Kill(pid, syscall.SIGCONT) // a stopped process handles no signal
			}
		}
		if h.waitGone(ctx, step.grace) {
			return true, nil
		}
	}
	return true, fmt.Errorf("cannot stop weave: its processes do not end; see %s", h.Dirs.logPath())
}

// waitGone waits up to grace until no process holds the lock, and reports whether that happened.
func (h *Host) waitGone(ctx context.Context, grace time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	return wait.Until(ctx, exitPollInterval, func() bool {
		holders, err := h.Dirs.Holders()
		return err == nil && len(holders) == 0
	})
}
