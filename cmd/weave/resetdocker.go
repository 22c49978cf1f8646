package main

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"slices"
	"strings"

	"weave.example/weave/internal/node"
	"weave.example/weave/internal/node/config"
)

// resetDocker removes weave's networks from Docker once the daemon has ended. What stays is a warning: the host has left the network.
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
		if err == nil { // the next reset needs the note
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
	inv.leaveStandIn(options{node: standIn}, slog.New(slog.NewTextHandler(inv.stderr, nil)))
}

// dockerNote returns the Docker that the daemon made networks in. Earlier releases wrote no note, so the defaults are assumed for the
// host's main daemon.
func (inv *invocation) dockerNote(path string) (note config.DockerNote, ok bool) {
	if text, err := os.ReadFile(path); err == nil && json.Unmarshal(text, &note) == nil {
		return note, true
	}
	system, _ := findState(func(string) string { return "" }, 0) // root has one
	if os.Geteuid() != 0 || inv.dirs.state != system {
		return note, false
	}
	if _, err := os.Stat(strings.TrimPrefix(config.DefaultDocker, "unix://")); err != nil {
		return note, false
	}
	note = config.DockerNote{Endpoint: config.DefaultDocker}
	note.Plugin.AddSockets(config.DefaultPluginMeshSocket, config.DefaultPluginSocket)
	return note, true
}
