package main

import (
	"context"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"weave.example/weave/internal/node"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/resident"
)

// standInTimeout limits the wait for a stand-in to listen. A launch or reset that overtakes it would race it for the sockets.
const standInTimeout = 5 * time.Second

// leaveStandIn starts a small process that answers Docker in the place of this one: Docker has containers in networks of ours, and would
// wait long for each answer about them.
func (inv *invocation) leaveStandIn(opts options, log *slog.Logger) {
	all := opts.node
	opts.node = config.Config{Nickname: all.Nickname, Port: all.Port, Plugin: all.Plugin, Engines: config.EngineConfig{Docker: all.Engines.Docker}}
	cmd := exec.Command(executable())
	cmd.Args = opts.commandLine()
	cmd.Env = inv.environment(opts, roleStandIn, "")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		log.Warn("Docker will wait for a driver that is gone when it stops containers in networks of weave's", "err", err)
		return
	}
	starting, cancel := context.WithTimeout(context.Background(), standInTimeout)
	defer cancel()
	go func() {
		defer cancel()
		_ = cmd.Wait() // it fails if a daemon has the sockets
	}()
	poll := time.NewTicker(gonePoll)
	defer poll.Stop()
	for _, path := range all.Plugin.Sockets {
		for {
			if _, err := os.Stat(path); err == nil {
				break
			}
			select {
			case <-starting.Done():
				return
			case <-poll.C:
			}
		}
	}
}

// standIn is that process. What it refuses dockerd tells its user; a log would bring back what a reset has removed.
func (inv *invocation) standIn(opts options) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	cfg := opts.node
	cfg.Log = slog.New(slog.DiscardHandler)
	resident.GiveBack()
	return node.StandIn(ctx, cfg)
}
