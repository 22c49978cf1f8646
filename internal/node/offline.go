package node

import (
	"context"
	"errors"
	"io"
	"net/netip"
	"os"
	"path/filepath"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/left"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/wiring/keeper"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/node/wiring/rootless"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime/netlink"
)

// The functions of this file work on the state of a daemon that is not running.

// Reset removes the interfaces, rules, state file and socket of a daemon that is not running. It is no error if nothing is there.
func Reset(ctx context.Context, stateDir, runDir string, rootless bool) error {
	state := config.Paths{State: stateDir}.Store()
	keeper.Release(runDir)
	attach.NoteOfflineReset(state, runDir)
	var kept error // a container that refuses must not keep the user from a reset
	if rootless {
		kept = removeTaps(ctx, state)
	} else if err := resetHost(dataplane.InterfacesOf(stateDir), config.Paths{Run: runDir}); err != nil {
		return err
	}
	if err := errors.Join(store.Remove(state), left.ForgetResidents(runDir)); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(runDir, api.SocketName)); !os.IsNotExist(err) {
		return errors.Join(kept, err)
	}
	return kept
}

func resetHost(names dataplane.Interfaces, paths config.Paths) error {
	h, err := netlink.Open(netlink.Config{Bridge: names.Bridge, Uplink: names.Tap, Tunnels: paths.Tunnels(), Segments: paths.Segments()}, nil)
	if err != nil {
		return err
	}
	defer h.Close()
	return h.Reset()
}

// removeTaps removes the interfaces that a user's daemon has left in containers. Without a readable state file they stay until their
// containers end.
func removeTaps(ctx context.Context, path string) error {
	st, err := store.Snapshot(path)
	if err != nil {
		return nil
	}
	defer st.Close()
	return rootless.Remove(ctx, ports.Saved(st, ports.BootID()))
}

// Backup writes a copy of the state file to w. It is for a daemon that is not running.
func Backup(stateDir string, w io.Writer) error {
	return store.BackupFile(config.Paths{State: stateDir}.Store(), w)
}

// A State is the content of a backup.
type State map[string][]byte

// ReadBackup checks a backup and returns its content.
func ReadBackup(r io.Reader) (State, error) { return store.ReadBackup(r) }

// Restore stages a backup, which replaces the state file when the daemon next starts.
// It revives no password that the present state knows as retired.
func Restore(stateDir string, backup State) (api.Restored, error) {
	path := config.Paths{State: stateDir}.Store()
	present, _ := store.Peek(path) // it may be missing or damaged
	restored, saves := cluster.Restore(backup, present)
	return restored, store.Restore(path, backup, saves)
}

// HasUsableState reports whether a daemon could start from the state file. It may be wrong while a daemon writes that file.
func HasUsableState(stateDir string) bool {
	_, err := store.Peek(config.Paths{State: stateDir}.Store())
	return err == nil
}

// RestoredWithout reports whether the state stems from a backup, and has not joined with the invitation. A daemon may have it open.
func RestoredWithout(stateDir, invitation string) bool {
	state, _ := store.Peek(config.Paths{State: stateDir}.Store()) // an unreadable one counts as not restored
	return cluster.RestoredWithout(state, invitation)
}

// JoinedWith reports whether the state has completed a join with the invitation.
func JoinedWith(stateDir, invitation string) bool {
	state, _ := store.Peek(config.Paths{State: stateDir}.Store()) // it may be missing
	return cluster.JoinedWith(state, invitation)
}

// LastMachine describes the machine on which the state last ran, even while a daemon has it open. See cluster.LastMachine.
func LastMachine(stateDir string) (macs []string, otherSystem bool) {
	return cluster.LastMachine(config.Paths{State: stateDir}.Store())
}

// TakenRange returns the range that a host has taken from its network, or an invalid prefix. A daemon may be running.
func TakenRange(stateDir string) netip.Prefix {
	values, _ := store.Peek(config.Paths{State: stateDir}.Store()) // it may be missing
	return cluster.TakenRange(func(key string) ([]byte, bool) { return values[key], true })
}

// BridgeOf returns the name of the bridge of root's daemon with a state directory. It may be running.
func BridgeOf(stateDir string) string { return dataplane.InterfacesOf(stateDir).Bridge }
