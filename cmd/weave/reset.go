package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime/shim"
)

// reset removes everything that weave created on the host. It prefers to let the daemon do that, which can inform its peers.
func (inv *invocation) reset(c *cli.Context) error {
	ctx, force := c.Context, c.Bool("force")
	err := inv.resetRunning(ctx)
	switch {
	case err == nil:
	case errors.Is(err, api.ErrNotRunning) && !force && inv.dirs.launched():
		return &exitError{codeFailed, notInCluster}
	case errors.Is(err, api.ErrNotRunning):
	case !force:
		return err
	}
	if _, err := inv.stopForGood(ctx); err != nil {
		return err
	}
	if !inv.dirs.launched() {
		inv.printOtherDaemon()
	}
	if inv.dirs.launched() || force {
		if err := inv.resetNode(ctx, inv.dirs.state, inv.dirs.run, os.Geteuid() != 0); err != nil {
			return err
		}
	}
	if err := inv.removeFiles(); err != nil {
		return err
	}
	inv.resetDocker(ctx)
	inv.resetPodman(ctx)
	return nil
}

// resetRunning asks the running daemon to hand over its addresses and reset, and waits for it to exit.
func (inv *invocation) resetRunning(ctx context.Context) error {
	client := inv.client()
	if err := client.HandOver(ctx); err != nil && !isAbsent(err) {
		return err
	}
	if err := client.Reset(ctx); err != nil {
		return err
	}
	inv.waitGone(ctx, stopTimeout)
	return nil
}

// removeFiles removes the files that this package creates, unless a new daemon has just locked them.
func (inv *invocation) removeFiles() error {
	if exists(inv.dirs.lockPath()) {
		lock, err := takeLock(inv.dirs.lockPath(), lockOwner)
		if err != nil {
			return fmt.Errorf("reset: %w", err)
		}
		defer lock.Close()
	}
	// A current daemon releases the shim during its reset, but an older one does not.
	released := shim.Release(inv.dirs.state)
	d, own := inv.dirs, dirs{run: inv.dirs.ownRun()} // own is used by a launch without a login session
	removed := removeExisting(d.logPath(), d.logPath()+".1", d.portPath(), d.optionsPath(), d.markPath(), d.failedPath(),
		d.lockPath(), d.stateLockPath(), own.lockPath())
	_ = os.Remove(own.run) // fails if it holds other files
	return errors.Join(released, removed)
}

// resetDocker removes weave's networks from Docker after the daemon has ended. A network that stays causes only a warning, because the host
// has already left.
func (inv *invocation) resetDocker(ctx context.Context) {
	path := config.Paths{State: inv.dirs.state}.DockerNote()
	note, ok := inv.dockerNote(path)
	if !ok {
		return
	}
	kept, err := node.ResetDocker(ctx, note)
	if err != nil {
		inv.warn("Docker may keep networks of weave's: %v. When Docker works, repeat 'weave reset' or remove them with 'docker network rm'", err)
	}
	if len(kept) == 0 {
		if err == nil { // otherwise the next reset needs the note
			_ = os.Remove(path) // there may be none
		}
		return
	}
	slices.SortFunc(kept, func(a, b node.KeptNetwork) int { return strings.Compare(a.Name, b.Name) })
	var networks, containers []string
	for _, n := range kept {
		inv.warn("Docker keeps the network %s, which is used by %s", n.Name, strings.Join(n.Containers, ", "))
		networks, containers = append(networks, n.Name), append(containers, n.Containers...)
	}
	slices.Sort(containers)
	remedy := "docker rm -f " + strings.Join(slices.Compact(containers), " ") + " && docker network rm " + strings.Join(networks, " ")
	if !slices.ContainsFunc(kept, func(n node.KeptNetwork) bool { return n.NeedsUs }) {
		inv.warn("to remove the containers and the network: %s", remedy)
		return
	}
	inv.warn("a small weave process answers Docker until the containers and networks are removed: %s", remedy)
	standIn := config.Config{Nickname: "reset", Port: config.DefaultPort, Plugin: note.Plugin, Engines: config.EngineConfig{Docker: note.Endpoint}}
	inv.leaveStandIn(options{Node: standIn}, newLogger(inv.stderr, "info"))
}

// dockerNote returns the Docker in which the daemon created networks. Earlier releases wrote no note, so the defaults are assumed for the
// host's main daemon.
func (inv *invocation) dockerNote(path string) (note config.DockerNote, ok bool) {
	if text, err := os.ReadFile(path); err == nil && json.Unmarshal(text, &note) == nil {
		return note, true
	}
	if os.Geteuid() != 0 || inv.dirs.state != rootState || !exists(strings.TrimPrefix(config.DefaultDocker, "unix://")) {
		return note, false
	}
	note = config.DockerNote{Endpoint: config.DefaultDocker}
	note.Plugin.AddSockets(config.DefaultPluginMeshSocket, config.DefaultPluginSocket)
	return note, true
}
