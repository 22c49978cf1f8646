package launch

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"weave.example/weave/internal/util/fileutil"
)

// At a shutdown, systemd stops the containers and weave at the same time. The containers keep their network for one of these times.
const (
	containerGrace  = 15 * time.Second // Docker's limit for its own shutdown
	supervisedGrace = stopGrace / 2    // the supervisor kills a daemon that takes longer than stopGrace
)

// stayPath returns a file that exists while a command of weave stops the daemon by signals.
func (d Dirs) stayPath() string { return filepath.Join(d.Run, "weave.stay") }

// departure returns config.Config.Departs for a daemon that signals stop. It must be called before findServiceManager.
//
// systemd sends the same signal for a stop, a restart and a shutdown, so its daemons ask whether the system is stopping. So do those of a
// supervisor. For any other daemon, the signal is the end of its container or job.
func (h *Host) departure(supervised bool) func(context.Context) (time.Duration, bool) {
	service := os.Getenv(envNotify) != "" || os.Getenv("SYSTEMD_EXEC_PID") == strconv.Itoa(os.Getpid())
	return func(ctx context.Context) (time.Duration, bool) {
		switch {
		case fileutil.Exists(h.Dirs.stayPath()):
			return 0, false
		case supervised:
			return supervisedGrace, isShuttingDown(ctx)
		case service:
			return containerGrace, isShuttingDown(ctx)
		}
		return 0, true
	}
}

// isShuttingDown reports whether systemd is stopping the machine, or all services of this user.
func isShuttingDown(ctx context.Context) bool {
	if !hasSystemd() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, systemctlTimeout)
	defer cancel()
	stopping := func(cmd *exec.Cmd) bool {
		state, _ := cmd.Output() // it fails in every state but "running"
		return strings.TrimSpace(string(state)) == "stopping"
	}
	const verb = "is-system-running"
	return stopping(systemctl(ctx, verb)) || os.Geteuid() != 0 && stopping(exec.CommandContext(ctx, "systemctl", verb))
}
