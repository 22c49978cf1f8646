package discovery

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
)

// SocketName is the name of the socket in its directory.
const SocketName = "docker.sock"

// hidden returns the real place of a socket's directory. Any user in a container that mounts that directory must reach the socket, and
// other users of the host must not. So the directory is open, lies in a private one, and has a symbolic link in the place that users know.
func hidden(dir string) string { return filepath.Join(dir+".private", "shared") }

// Listen opens the socket in dir, whose parent only this user may write to. The directory outlasts the listener, so that its mounts stay
// valid. Listen replaces an earlier socket.
func Listen(dir string) (*net.UnixListener, error) {
	if err := prepare(dir); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, SocketName)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o666); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// prepare creates the socket's directory and its link. Docker creates a missing source of a mount, so dir may be a directory already. That
// moves, and takes its mounts with it.
func prepare(dir string) error {
	place := hidden(dir)
	if err := os.MkdirAll(filepath.Dir(place), 0o700); err != nil {
		return err
	}
	if err := os.Chmod(filepath.Dir(place), 0o700); err != nil {
		return err
	}
	target, _ := filepath.Rel(filepath.Dir(dir), place) // place is below that directory
	switch info, err := os.Lstat(dir); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case info.IsDir():
		if err := errors.Join(os.RemoveAll(place), os.Rename(dir, place)); err != nil {
			return err
		}
	default:
		if has, _ := os.Readlink(dir); has != target {
			return fmt.Errorf("%s is in the way: remove it", dir)
		}
	}
	if err := os.MkdirAll(place, 0o755); err != nil {
		return err
	}
	if err := os.Symlink(target, dir); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return os.Chmod(place, 0o755) // whatever the umask
}

// Remove deletes what Listen has created.
func Remove(dir string) error {
	if _, err := os.Readlink(dir); err == nil {
		if err := os.Remove(dir); err != nil {
			return err
		}
	}
	return os.RemoveAll(filepath.Dir(hidden(dir)))
}
