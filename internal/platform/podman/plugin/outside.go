package plugin

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"weave.example/weave/runtime/netavark"
)

// Rootless Podman counts successful setups and teardowns. At zero it removes the namespace that holds the outlets of all containers. It
// also calls teardown after a failed setup, and twice after a later failure. Such a teardown must fail, as that of Podman's bridges does.
//
// The container's interface cannot tell: without root, it may go with the container's process. So the plugin marks the namespaces that are
// outside a network.

// outsideDir holds the marks, in netavark's state directory.
const outsideDir = "weave-outside"

// A mark says that a namespace is outside a network. It is the path of a symbolic link to the namespace.
type mark struct{ path, netns string }

// markOf returns the mark for a request of the calling netavark.
func markOf(req netavark.Request, netns string) (mark, error) {
	caller, err := netavark.FindCaller()
	return markIn(caller.StateDir(), req.Network.Name, netns), err
}

func markIn(stateDir, network, netns string) mark {
	sum := sha256.Sum256([]byte(network + "\x00" + netns))
	return mark{filepath.Join(stateDir, outsideDir, hex.EncodeToString(sum[:])), netns}
}

// set sets the mark and reports whether it was set before. It removes the marks of namespaces that have gone.
func (m mark) set() (was bool, err error) {
	dir := filepath.Dir(m.path)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return false, err
	}
	all, _ := os.ReadDir(dir) // a stale mark only takes room
	for _, entry := range all {
		path := filepath.Join(dir, entry.Name())
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) && path != m.path {
			_ = os.Remove(path)
		}
	}
	if err = os.Symlink(m.netns, m.path); errors.Is(err, fs.ErrExist) {
		return true, nil
	}
	return false, err
}

func (m mark) clear() error { return os.Remove(m.path) }
