package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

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
		return &exitError{codeFailed, notSettled}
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
		if instance, err = newInstance(); err != nil {
			return err
		}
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
