package launch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/drivers/docker"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/runtime/discovery"
	"weave.example/weave/runtime/shim"
)

// Reset removes the host's state, interfaces and rules. It prefers to let the daemon do that, which can inform its peers. With
// force it also resets a host whose daemon cannot do that.
func (h *Host) Reset(ctx context.Context, q api.ResetRequest, force bool) error {
	err := h.resetRunning(ctx, q)
	switch {
	case err == nil:
	case errors.Is(err, client.ErrNotRunning) && !force && h.Dirs.Launched():
		return console.Exit(console.CodeFailed, notInCluster)
	case errors.Is(err, client.ErrNotRunning):
	case !force:
		return err
	}
	if _, err := h.StopForGood(ctx); err != nil {
		return err
	}
	if !h.Dirs.Launched() {
		h.printOtherDaemon()
	}
	if h.Dirs.Launched() || force {
		if err := h.ResetNode(ctx, h.Dirs.State, h.Dirs.Run, os.Geteuid() != 0); err != nil {
			return err
		}
	}
	if err := h.RemoveFiles(); err != nil {
		return err
	}
	h.resetDocker(ctx)
	h.Podman.Reset(ctx)
	return h.resetUnits(ctx)
}

// resetUnits removes the units that a launch has written, unless other machines of the home need them or Docker needs answers at boot. It
// warns of a unit that the user has enabled.
func (h *Host) resetUnits(ctx context.Context) (err error) {
	if !h.hasUnitsState(ctx) {
		return nil
	}
	if len(h.Dirs.Others()) == 0 && !fileutil.Exists(config.Paths{State: h.Dirs.State}.DockerNote()) {
		err = removeUnits(ctx)
		_ = os.RemoveAll(h.Dirs.unitDir()) // a unit that is slow to stop no longer knows it, and KeepSession would go on
	}
	if isEnabled(ctx) && !isForeign(unitProperties(ctx)) {
		disable := strings.Join(systemctl(ctx, "disable", "weave").Args, " ")
		h.Warn("%s is enabled, and starts a new host at the next boot, with only the options and password of weave.conf. To prevent that: %s", daemonUnit, disable)
	}
	return err
}

// resetRunning asks the running daemon to hand over its addresses and reset, and waits for it to exit.
func (h *Host) resetRunning(ctx context.Context, q api.ResetRequest) error {
	daemon := h.Client()
	supervisor := h.supervisorPID()
	if err := client.Do(ctx, daemon, api.HandOver, api.None{}); err != nil && !IsAbsent(err) {
		return err
	}
	if err := client.Do(ctx, daemon, api.Reset, q); err != nil {
		return err
	}
	if h.waitGone(ctx, stopTimeout) {
		awaitExit(ctx, supervisor)
	}
	return nil
}

// RemoveFiles removes the files that this package creates, unless a new daemon has just locked them.
func (h *Host) RemoveFiles() error {
	if fileutil.Exists(h.Dirs.lockPath()) {
		lock, err := takeLock(h.Dirs.lockPath(), lockOwner)
		if err != nil {
			return fmt.Errorf("reset: %w", err)
		}
		defer lock.Close()
	}
	released := shim.Release(h.Dirs.State)       // no daemon may have run to do it
	d, own := h.Dirs, Dirs{Run: h.Dirs.ownRun()} // own is used by a launch without a login session
	removed := fileutil.Remove(d.logPath(), d.logPath()+".1", d.portPath(), d.optionsPath(), d.markPath(), d.unsavedPath(),
		d.handoverLockPath(), d.lockPath(), d.stateLockPath(), own.lockPath())
	removed = errors.Join(removed, discovery.Remove(config.Paths{Run: d.Run}.Discovery()), discovery.Remove(config.Paths{Run: own.Run}.Discovery()))
	_ = os.Remove(own.Run) // fails if it holds other files
	return errors.Join(released, removed)
}

// resetDocker removes weave's networks from Docker after the daemon has ended. A network that stays causes only a warning, because the host
// has already left.
func (h *Host) resetDocker(ctx context.Context) {
	path := config.Paths{State: h.Dirs.State}.DockerNote()
	note, ok := h.dockerNote(path)
	if !ok {
		return
	}
	kept, err := docker.Reset(ctx, note)
	if err != nil {
		h.Warn("cannot remove weave's networks from Docker: %v. When Docker works, repeat 'weave reset' or remove them with 'docker network rm'", err)
	}
	if len(kept) == 0 {
		if err == nil { // otherwise the next reset needs the note
			_ = os.Remove(path) // there may be none
		}
		return
	}
	slices.SortFunc(kept, func(a, b docker.KeptNetwork) int { return strings.Compare(a.Name, b.Name) })
	var networks, containers []string
	for _, n := range kept {
		h.Warn("Docker keeps the network %s, which is used by %s", n.Name, strings.Join(n.Containers, ", "))
		networks, containers = append(networks, n.Name), append(containers, n.Containers...)
	}
	slices.Sort(containers)
	remedy := "docker rm -f " + strings.Join(slices.Compact(containers), " ") + " && docker network rm " + strings.Join(networks, " ")
	standIn := config.Config{Nickname: "reset", Port: config.DefaultPort, Plugin: note.Plugin, Engines: config.EngineConfig{Docker: note.Endpoint}}
	needsDriver := slices.ContainsFunc(kept, func(n docker.KeptNetwork) bool { return n.NeedsUs })
	if needsDriver && h.leaveStandIn(Options{Node: standIn}, NewLogger(h.Stderr, "info")) {
		h.Warn("a helper keeps running, so that Docker can remove these containers and networks. Do that before the next reboot: %s", remedy)
		return
	}
	h.Warn("to remove the containers and the network: %s", remedy)
}

// dockerNote returns the Docker in which the daemon created networks. Without a note, the defaults are assumed for the host's main daemon.
func (h *Host) dockerNote(path string) (note config.DockerNote, ok bool) {
	if text, err := os.ReadFile(path); err == nil && json.Unmarshal(text, &note) == nil {
		return note, true
	}
	if os.Geteuid() != 0 || h.Dirs.State != rootState || !fileutil.Exists(strings.TrimPrefix(config.DefaultDocker, "unix://")) {
		return note, false
	}
	note = config.DockerNote{Endpoint: config.DefaultDocker}
	note.Plugin.AddSockets(config.DefaultPluginMeshSocket, config.DefaultPluginSocket)
	return note, true
}
