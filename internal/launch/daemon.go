package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/drivers/docker"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/runtime/sandbox"
)

// daemon runs node.Run in this process until it is stopped. A supervised daemon writes the log file. One in the foreground logs to stderr,
// for systemd or the user. One in the unit does both.
func (h *Host) daemon(opts Options, supervised bool) error {
	ctx, stop := wait.Interruptible(context.Background())
	defer stop()
	h.Dirs.Own()
	opts.Node.Departs = h.departure(supervised)
	return h.daemonUntil(ctx, opts, supervised)
}

// Serve is like Foreground, but stops when ctx ends instead of on a signal. The caller must call Dirs.Own first.
func (h *Host) Serve(ctx context.Context, opts Options) error {
	return h.daemonUntil(ctx, opts, false)
}

// daemonUntil is like daemon, but stops when ctx ends instead of on a signal.
func (h *Host) daemonUntil(ctx context.Context, opts Options, supervised bool) error {
	place, instance := int64(lockOwner), opts.instance
	if supervised {
		place, instance = lockDaemon, os.Getenv(envInstance)
	}
	release, err := takeLocks(h.Dirs, place)
	if errors.Is(err, errLocked) {
		return console.Exit(console.CodeFailed, startingOrStopping)
	}
	if err != nil {
		return err
	}
	defer release()
	_ = os.Remove(h.Dirs.stayPath()) // an interrupted stop may have left it
	instance = cmp.Or(instance, NewID())
	out, last := h.Stderr, io.Discard
	switch {
	case !supervised && h.Dirs.serviceLogs() && os.Getenv(envNotify) != "":
		file, err := openLog(h.Dirs.logPath(), logLimit, false)
		if err != nil {
			return err
		}
		defer file.Close()
		out = io.MultiWriter(file, out)
	case supervised:
		words, err := keepStderr()
		if err != nil {
			return err
		}
		defer words.Close()
		last = words
		file, err := openLog(h.Dirs.logPath(), logLimit, true)
		if err != nil {
			return err
		}
		defer file.Close()
		out = file
	}
	failures, log := failure.NewBoard(NewLogger(out, opts.Level))
	defer h.Dirs.saveAtExit()
	defer failures.Close()
	cfg := opts.Node
	cfg.Log, cfg.Instance, cfg.Program = log, instance, sandbox.Executable
	var left atomic.Bool
	cfg.LeavesNetworks = func() { left.Store(true) }
	defer wait.Alongside(ctx, func(ctx context.Context) { h.Podman.KeepNetwork(ctx, h.inUse(ctx, opts.Node), log) })()
	log.Info("weave starts", "version", api.Version, "pid", os.Getpid(), "instance", instance)
	if opts.Record != nil {
		defer wait.Alongside(ctx, func(ctx context.Context) {
			if wait.Until(ctx, PollInterval, func() bool { return h.answers(ctx, instance) }) {
				h.keepPort(ctx, opts.Node, log)
				h.followLaunch(ctx, *opts.Record, log)
			}
		})()
	}
	if !supervised {
		manager, watchdog := findServiceManager(log)
		cfg.Service = manager != nil && !cfg.Restarted && opts.instance == ""
		defer wait.Alongside(ctx, func(ctx context.Context) {
			if opts.instance == "" && wait.Until(ctx, PollInterval, func() bool { return h.answers(ctx, instance) }) {
				h.concludeForeground(ctx, opts, instance, manager != nil, log)
			}
			if manager != nil {
				h.informManager(ctx, manager, watchdog, instance)
			}
		})()
	}
	if err := h.Dirs.Explain(h.runWithRestores(ctx, cfg, opts.StandingInvitation)); err != nil {
		log.Error("weave failed", "err", err)
		fmt.Fprintln(last, err)
		return &loggedError{err}
	}
	if left.Load() && !docker.Answered(cfg.Plugin) {
		h.leaveStandIn(opts, log)
	}
	log.Info("weave stopped")
	return nil
}

// inUse returns the configuration for Podman, with the range that the daemon may have taken from its network.
func (h *Host) inUse(ctx context.Context, cfg config.Config) config.Config {
	if !cfg.Addresses.Unchosen || cfg.Engines.Endpoint(config.EnginePodman) == "" {
		return cfg
	}
	wait.Until(ctx, PollInterval, func() bool {
		report, running := h.Report(ctx)
		if report.IPAM != nil {
			whole, _ := netip.ParsePrefix(report.IPAM.Range) // the daemon has formatted it
			cfg.Addresses, _ = cfg.Addresses.InRange(whole)  // and has accepted it
		}
		return running
	})
	return cfg
}

// concludeForeground is like conclude, but runs in the daemon. service is true under a service manager.
func (h *Host) concludeForeground(ctx context.Context, opts Options, instance string, service bool, log *slog.Logger) {
	h.notePort(opts.Node)
	h.keepPort(ctx, opts.Node, log)
	if opts.Given != nil {
		// A launch that the unit takes up again comes back at boot, as with --resume. An enabled unit leaves that to systemd.
		mark := opts.Inherited && (h.Dirs.Marked() || !opts.NoRestart && h.Dirs.unitRuns() && !isEnabled(ctx))
		launch := *opts.Given
		launch.Instance = instance
		h.keepSaving(ctx, record{launch, mark}, log)
	}
	h.startFront(ctx, opts.Node)
	if report, ok := h.Report(ctx); ok {
		h.prepareEngines(ctx, opts.Node, report, service)
	}
}

const textNotJoined = "this host was restored from a backup, and cannot join with the invitation in its options. It runs as the backup has it: " +
	"remove that option, and run 'weave join' with a new invitation if the host is outside its network"

// runWithRestores runs the node, and again with the new state after each `weave restore`. A restored host does without a standing
// invitation that fails, because the host may have used it up after the backup.
func (h *Host) runWithRestores(ctx context.Context, cfg config.Config, standingInvitation bool) error {
	for {
		regainPort(ctx, &cfg)
		switch err := h.RunNode(ctx, cfg); {
		case node.IsRestored(err):
			cfg.Log.Info(err.Error())
		case err != nil && ctx.Err() == nil && standingInvitation && node.RestoredWithout(h.Dirs.State, cfg.Invitation):
			cfg.Log.Warn(textNotJoined, "err", err)
		default:
			return err
		}
		cfg.Restarted = cfg.Restarted || !cfg.Resume
		resume(&cfg)
	}
}

// resume makes a daemon take its peers and its network from the state, which may have changed since the launch.
func resume(cfg *config.Config) {
	cfg.Resume = true
	cfg.Peers = nil
	cfg.Invitation = ""
}

// A loggedError is an error that the daemon has already logged. It unwraps to an ExitError without text, so it is not printed twice.
type loggedError struct{ cause error }

func (f *loggedError) Error() string { return f.cause.Error() }

func (f *loggedError) Unwrap() error { return console.Exit(console.CodeFailed, "") }

// A service manager such as systemd (Type=notify, WatchdogSec=) expects notifications when the daemon is ready, while it is alive, and when
// it stops. They are datagrams to the socket in NOTIFY_SOCKET; see sd_notify(3).

const (
	envNotify = "NOTIFY_SOCKET"

	notifyReady    = "READY=1"
	notifyWatchdog = "WATCHDOG=1"
	notifyStopping = "STOPPING=1"

	checksPerWatchdog = 3 // so that one late check does not trigger the watchdog
)

// findServiceManager connects to the service manager, or returns nil if there is none. watchdog is how long the manager waits for a
// notification before it considers the daemon dead; 0 means no watchdog. The manager's variables are removed from the environment, so that
// child processes do not inherit them.
func findServiceManager(log *slog.Logger) (manager net.Conn, watchdog time.Duration) {
	socket, usec, pid := os.Getenv(envNotify), os.Getenv("WATCHDOG_USEC"), os.Getenv("WATCHDOG_PID")
	for _, name := range []string{envNotify, "WATCHDOG_USEC", "WATCHDOG_PID"} {
		os.Unsetenv(name)
	}
	if socket == "" {
		return nil, 0
	}
	manager, err := net.Dial("unixgram", socket)
	if err != nil {
		log.Warn("cannot notify the service manager; it may stop weave", "socket", socket, "err", err)
		return nil, 0
	}
	if n, err := strconv.ParseInt(usec, 10, 64); err == nil && n > 0 && (pid == "" || pid == strconv.Itoa(os.Getpid())) {
		watchdog = time.Duration(n) * time.Microsecond
	}
	return manager, watchdog
}

// informManager reports readiness as soon as the daemon answers, and then feeds the watchdog. If the daemon stops answering, the
// notifications stop and the manager restarts it. When ctx ends, informManager reports that the daemon stops, and returns.
func (h *Host) informManager(ctx context.Context, manager net.Conn, watchdog time.Duration, instance string) {
	defer manager.Close()
	notify := func(word string) { _, _ = io.WriteString(manager, word) } // an error means that the manager is gone
	if wait.Until(ctx, PollInterval, func() bool { return h.answers(ctx, instance) }) {
		notify(notifyReady)
	}
	for watchdog > 0 && wait.Sleep(ctx, watchdog/checksPerWatchdog) {
		if h.answers(ctx, instance) {
			notify(notifyWatchdog)
		}
	}
	<-ctx.Done()
	notify(notifyStopping)
}
