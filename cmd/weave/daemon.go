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

// daemon runs node.Run in this process until it is stopped. Under a supervisor it writes the log file; otherwise, for
// systemd and for looking on, it logs to stderr.
func (inv *invocation) daemon(opts options, supervised bool) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return inv.daemonUntil(ctx, opts, supervised)
}

// daemonUntil is daemon for whoever stops it otherwise than by a signal.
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

// failure is the end of a daemon that has said why: to whoever reads its error, who need not hear it again.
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

// A service manager such as systemd (Type=notify, WatchdogSec=) waits for words of the daemon: that it works, that it still does, and
// that it ends. They are datagrams to a socket that it names in the environment; sd_notify(3) describes them.

const (
	notifyReady    = "READY=1"
	notifyWatchdog = "WATCHDOG=1"
	notifyStopping = "STOPPING=1"

	checksPerWatchdog = 3 // so that a single late answer does no harm
)

// manager is who started us and waits for words.
type serviceManager struct {
	conn net.Conn
	// watchdog is after how much silence it takes the daemon for dead; 0 is never.
	watchdog time.Duration
}

// findServiceManager reads what the service manager left in the environment, and removes it: programs that we start are not meant. It returns nil
// where nobody waits for words.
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

// inform tells the manager as soon as the daemon answers, then again and again that it still does, until ctx ends. A daemon that hangs
// answers nobody, and the manager starts another one.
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

// say sends a word. A manager that is gone needs none.
func (m *serviceManager) say(word string) { _, _ = m.conn.Write([]byte(word)) }

// informManager has whoever started this daemon in the foreground know how it is. The function it returns says that it ends.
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
