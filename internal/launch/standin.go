package launch

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/drivers/docker"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/resident"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime/sandbox"
)

// standInTimeout limits the wait for a stand-in to listen. A launch or reset that overtakes it would race it for the sockets.
const standInTimeout = 5 * time.Second

// leaveStandIn starts a small process that answers Docker's driver requests after this one has ended. Docker still has containers in
// weave's networks, and would wait a long time for each answer about them. It reports whether the process runs.
func (h *Host) leaveStandIn(opts Options, log *slog.Logger) bool {
	all := opts.Node
	opts.Node = config.Config{Nickname: all.Nickname, Port: all.Port, Plugin: all.Plugin, Engines: config.EngineConfig{Docker: all.Engines.Docker}}
	cmd := exec.Command(sandbox.Executable())
	cmd.Args = opts.commandLine()
	cmd.Env = h.environment(opts, roleStandIn, "")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		log.Warn("cannot start the stand-in for Docker's driver; Docker will be slow to stop containers in weave's networks", "err", err)
		return false
	}
	starting, cancel := context.WithTimeout(context.Background(), standInTimeout)
	defer cancel()
	go func() {
		defer cancel()
		_ = cmd.Wait() // it fails if a daemon has the sockets
	}()
	for _, path := range all.Plugin.Sockets {
		wait.Until(starting, exitPollInterval, func() bool { return fileutil.Exists(path) })
	}
	return !errors.Is(starting.Err(), context.Canceled)
}

// standIn is the process that leaveStandIn starts. It writes no log, which would recreate files that a reset removed. dockerd reports its
// refusals to the user.
func (h *Host) standIn(opts Options) error {
	ctx, stop := wait.Interruptible(context.Background())
	defer stop()
	cfg := opts.Node
	cfg.Log = slog.New(slog.DiscardHandler)
	resident.GiveBack()
	return docker.StandIn(ctx, cfg)
}

// driverTimeout is how long Docker's start waits for a daemon that is starting too.
const driverTimeout = 3 * time.Second

// Front is the process of dockerUnit. It follows the daemon's note of its sockets, and ends when a reset has removed that.
func (h *Host) Front(ctx context.Context) (err error) {
	ctx, stop := wait.Interruptible(ctx)
	defer stop()
	log := NewLogger(h.Stderr, "info")
	manager, _ := findServiceManager(log)
	path := config.Paths{State: h.Dirs.State}.DockerNote()
	for err == nil && ctx.Err() == nil && fileutil.Exists(path) {
		text := fileutil.Text(path)
		note, _ := h.dockerNote(path)
		err = docker.Front(ctx, note.Plugin, log, func(ctx context.Context, hasDriver func() bool) {
			awaitDriver(ctx, hasDriver)
			if manager != nil { // Docker starts now
				_, _ = io.WriteString(manager, notifyReady) // an error means that the manager is gone
			}
			resident.GiveBack()
			wait.Until(ctx, noteInterval, func() bool { return fileutil.Text(path) != text })
		})
	}
	return err
}

// EndFront ends the process of Front, and keeps it from starting until a daemon has found Docker again.
func (h *Host) EndFront(ctx context.Context) error {
	err := fileutil.Remove(config.Paths{State: h.Dirs.State}.DockerNote())
	ctx, cancel := context.WithTimeout(ctx, 2*noteInterval)
	defer cancel()
	wait.Until(ctx, PollInterval, func() bool {
		_, inactive := Systemctl(ctx, "is-active", dockerUnit)
		return inactive != nil
	})
	return err
}

// awaitDriver waits up to driverTimeout for the daemon, if systemd is starting it.
func awaitDriver(ctx context.Context, hasDriver func() bool) {
	ctx, cancel := context.WithTimeout(ctx, driverTimeout)
	defer cancel()
	if job, _ := Systemctl(ctx, "show", "--property=Job", "--value", daemonUnit); strings.TrimSpace(job) != "" {
		wait.Until(ctx, PollInterval, hasDriver)
	}
}

// noteInterval is how often front reads the note.
const noteInterval = 2 * time.Second
