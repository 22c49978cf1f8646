package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"weave.example/weave/internal/api"
)

// daemon runs node.Run in this process until it is stopped. A supervised daemon writes the log file. One in the foreground logs to stderr,
// for systemd or the user.
func (inv *invocation) daemon(opts options, supervised bool) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	inv.dirs.own = true
	return inv.daemonUntil(ctx, opts, supervised)
}

// daemonUntil is like daemon, but stops when ctx ends instead of on a signal.
func (inv *invocation) daemonUntil(ctx context.Context, opts options, supervised bool) error {
	place, instance := int64(lockOwner), ""
	if supervised {
		place, instance = lockDaemon, os.Getenv(envInstance)
	}
	lock, err := takeLocks(inv.dirs, place)
	if errors.Is(err, errLocked) {
		return &exitError{codeFailed, startingOrStopping}
	}
	if err != nil {
		return err
	}
	defer lock.release()
	if opts.node.PortFound && !supervised {
		if err := inv.keepPort(opts.node.Port); err != nil {
			return err
		}
	}
	if instance == "" {
		instance = newInstance()
	}
	out, last := inv.stderr, io.Discard
	if supervised {
		words, err := keepStderr()
		if err != nil {
			return err
		}
		defer words.Close()
		last = words
		file, err := openLog(inv.dirs.logPath(), logLimit, true)
		if err != nil {
			return err
		}
		defer file.Close()
		out = file
	}
	log, err := newLogger(out, opts.level)
	if err != nil {
		return err
	}
	cfg := opts.node
	cfg.Log, cfg.Instance = log, instance
	left := make(chan struct{}, 1)
	cfg.LeavesNetworks = func() { left <- struct{}{} }
	log.Info("weave starts", "version", api.Version, "pid", os.Getpid(), "instance", instance)
	if !supervised {
		defer inv.informManager(ctx, instance, log)()
	}
	if err := inv.dirs.explain(inv.runNode(ctx, cfg)); err != nil {
		log.Error("weave failed", "err", err)
		fmt.Fprintln(last, err)
		return &failure{err}
	}
	if len(left) > 0 {
		inv.leaveStandIn(opts, log)
	}
	log.Info("weave stopped")
	return nil
}

// A failure is an error that the daemon has already logged. It unwraps to an exitError without text, so it is not printed twice.
type failure struct{ cause error }

func (f *failure) Error() string { return f.cause.Error() }
func (f *failure) Unwrap() error { return &exitError{codeFailed, ""} }

func newLogger(w io.Writer, level string) (*slog.Logger, error) {
	l, err := parseLevel(level)
	if err != nil {
		return nil, err
	}
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: l})), nil
}

// A service manager such as systemd (Type=notify, WatchdogSec=) expects notifications when the daemon is ready, while it is alive, and when
// it stops. They are datagrams to the socket in NOTIFY_SOCKET; see sd_notify(3).

const (
	notifyReady    = "READY=1"
	notifyWatchdog = "WATCHDOG=1"
	notifyStopping = "STOPPING=1"

	checksPerWatchdog = 3 // so that one late check does not trigger the watchdog
)

// A serviceManager is the connection to the service manager that started this process.
type serviceManager struct {
	conn net.Conn
	// watchdog is how long the manager waits for a notification before it considers the daemon dead; 0 means no watchdog.
	watchdog time.Duration
}

// findServiceManager connects to the service manager, or returns nil if there is none. It removes the manager's variables from the
// environment, so that child processes do not inherit them.
func findServiceManager(log *slog.Logger) *serviceManager {
	socket, usec, pid := os.Getenv("NOTIFY_SOCKET"), os.Getenv("WATCHDOG_USEC"), os.Getenv("WATCHDOG_PID")
	for _, name := range []string{"NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"} {
		os.Unsetenv(name)
	}
	if socket == "" {
		return nil
	}
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		log.Warn("cannot tell the service manager that weave runs; it may stop weave", "socket", socket, "err", err)
		return nil
	}
	m := &serviceManager{conn: conn}
	if n, err := strconv.ParseInt(usec, 10, 64); err == nil && n > 0 && (pid == "" || pid == strconv.Itoa(os.Getpid())) {
		m.watchdog = time.Duration(n) * time.Microsecond
	}
	return m
}

// inform reports readiness as soon as the daemon answers, and then feeds the watchdog until ctx ends. If the daemon stops answering, the
// notifications stop and the manager restarts it.
func (m *serviceManager) inform(ctx context.Context, answers func(context.Context) bool) {
	defer m.conn.Close()
	defer m.say(notifyStopping)
	every, word := pollInterval, notifyReady
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(every):
		}
		if !answers(ctx) {
			continue
		}
		m.say(word)
		if m.watchdog == 0 {
			<-ctx.Done()
			return
		}
		every, word = m.watchdog/checksPerWatchdog, notifyWatchdog
	}
}

// say sends a notification. It ignores errors, which mean that the manager is gone.
func (m *serviceManager) say(word string) { _, _ = m.conn.Write([]byte(word)) }

// informManager starts notifying the service manager, if there is one. The returned function reports that the daemon stops.
func (inv *invocation) informManager(ctx context.Context, instance string, log *slog.Logger) (end func()) {
	m := findServiceManager(log)
	if m == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		m.inform(ctx, func(ctx context.Context) bool { return inv.answers(ctx, instance) })
	}()
	return func() {
		cancel()
		<-ended
	}
}
