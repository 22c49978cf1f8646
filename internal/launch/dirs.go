package launch

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/util/diskfault"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/view/console"
)

// Dirs holds the absolute paths of a daemon's directories. Daemons with different directories are independent.
type Dirs struct {
	State string // survives a reboot: identity, targets, attachments, log
	Run   string // lasts until a reboot: sockets, lock
	home  home   // where other machines may keep their state too; "" for root, and for a directory that the user chose

	own bool // this process is the daemon, which would lose its locks by reading the lock files
}

// stateFile is the name of the daemon's database in the state directory. It exists from the first launch until a reset.
const stateFile = "weave.db"

// Root's default directories.
const (
	rootState = "/var/lib/weave"
	rootRun   = "/run/weave"
)

// FindDirs returns the directories that the environment names. The defaults are the system's for root, and the XDG directories for other
// users. A user's default state directory is this machine's alone; see home.
func FindDirs() (Dirs, error) {
	state, err := findState(os.Getenv, os.Geteuid())
	if err != nil {
		return Dirs{}, err
	}
	if state, err = filepath.Abs(state); err != nil {
		return Dirs{}, err
	}
	d, chosen := Dirs{State: state, home: homeOf(state)}, os.Getenv("WEAVE_STATE_DIR") != ""
	if !chosen && os.Geteuid() != 0 {
		m, _ := thisMachine()
		d.home = home(state)
		d.State = d.home.find(m, ranHere)
	}
	if d.Run, err = filepath.Abs(findRun(os.Getenv, os.Geteuid(), d.State)); err != nil {
		return Dirs{}, err
	}
	if os.Getenv("WEAVE_RUN_DIR") == "" {
		d.Run = d.daemonRun(chosen)
	}
	return d, nil
}

// DirsOf returns the directories of the user uid, for a process that has that user's environment but another user ID.
func DirsOf(uid int) (Dirs, error) {
	state, err := findState(os.Getenv, uid)
	if err != nil {
		return Dirs{}, err
	}
	return Dirs{State: state, Run: findRun(os.Getenv, uid, state)}, nil
}

// daemonRun returns the run directory of the daemon that holds d.state. That may differ from d.run, because a user has another run
// directory at boot than after a login. If the user chose the state directory and d.run is taken or not writable, daemonRun returns a
// private one.
func (d Dirs) daemonRun(chosen bool) string {
	if run := heldNote(d.stateLockPath()); run != "" {
		return run
	}
	if state := heldNote(d.lockPath()); chosen && state != "" && state != d.State {
		return d.ownRun()
	}
	if chosen && d.Run == rootRun && denied(rootRun) { // root only in a user namespace
		return d.ownRun()
	}
	return d.Run
}

// ownRun returns a run directory inside the state directory, which no other daemon uses.
func (d Dirs) ownRun() string { return filepath.Join(d.State, "run") }

// Holders returns the PIDs of the processes that hold these directories, the supervisor first.
func (d Dirs) Holders() ([]int, error) {
	pids, err := lockHolders(d.lockPath())
	if err != nil || len(pids) > 0 || heldNote(d.stateLockPath()) != d.Run {
		return pids, err
	}
	return lockHolders(d.stateLockPath()) // the run directory was removed
}

func findState(getenv func(string) string, uid int) (string, error) {
	if dir := getenv("WEAVE_STATE_DIR"); dir != "" {
		return dir, nil
	}
	if uid == 0 {
		return rootState, nil
	}
	if base := getenv("XDG_STATE_HOME"); filepath.IsAbs(base) {
		return filepath.Join(base, "weave"), nil
	}
	home := getenv("HOME")
	if home == "" {
		return "", errors.New("cannot tell where to keep state: set HOME or WEAVE_STATE_DIR")
	}
	return filepath.Join(home, ".local", "state", "weave"), nil
}

// findRun returns the run directory of a user. Without a runtime directory (su, cron) it falls back on the state directory, which is at
// least private.
func findRun(getenv func(string) string, uid int, state string) string {
	if dir := getenv("WEAVE_RUN_DIR"); dir != "" {
		return dir
	}
	if uid == 0 {
		return rootRun
	}
	if base := getenv("XDG_RUNTIME_DIR"); filepath.IsAbs(base) && fileutil.IsDir(base) && !denied(base) {
		return filepath.Join(base, "weave")
	}
	if base := filepath.Join("/run/user", strconv.Itoa(uid)); fileutil.IsDir(base) {
		return filepath.Join(base, "weave")
	}
	return Dirs{State: state}.ownRun()
}

// checkRoot fails for the root of a user namespace (unshare -Urnm), which gets root's default state directory but cannot write to it.
func (d Dirs) checkRoot() error {
	if os.Geteuid() != 0 || d.State != rootState || !denied(rootState) {
		return nil
	}
	return fmt.Errorf("%s: permission denied: the root of a user namespace (unshare -U) cannot write there. Name a directory of your own for all commands:\n"+
		"export WEAVE_STATE_DIR=$HOME/.local/state/weave-unshared", rootState)
}

// warnRuntimeDir warns if findRun passed over XDG_RUNTIME_DIR.
func (h *Host) warnRuntimeDir() {
	base := os.Getenv("XDG_RUNTIME_DIR")
	if os.Geteuid() == 0 || os.Getenv("WEAVE_RUN_DIR") != "" || !filepath.IsAbs(base) {
		return
	}
	switch {
	case !fileutil.IsDir(base):
		h.Warn("XDG_RUNTIME_DIR names %s, which is not an existing directory: weave keeps its sockets in %s", base, h.Dirs.Run)
	case denied(base):
		h.Warn("XDG_RUNTIME_DIR names %s, which this user cannot write to: weave keeps its sockets in %s", base, h.Dirs.Run)
	}
}

// denied reports whether this process lacks the permission to create files in dir, or to create dir.
func denied(dir string) bool {
	err := unix.Access(dir, unix.W_OK|unix.X_OK)
	if errors.Is(err, unix.ENOENT) && dir != filepath.Dir(dir) {
		return denied(filepath.Dir(dir))
	}
	return errors.Is(err, unix.EACCES)
}

// Prepare creates both directories. It leaves existing ones unchanged, and refuses those that other users can write to.
func (d Dirs) Prepare() error {
	for _, dir := range []string{d.State, d.Run} {
		if err := diskfault.Private(dir); err != nil {
			return err
		}
	}
	return nil
}

// Explain adds advice to an error about a path in one of the directories.
func (d Dirs) Explain(err error) error {
	at, ok := errors.AsType[*fs.PathError](err)
	switch {
	case !ok:
		return err
	case within(at.Path, d.Run):
		return diskfault.Explain(err, at.Path, "WEAVE_RUN_DIR")
	case within(at.Path, d.State):
		return diskfault.Explain(err, at.Path, "WEAVE_STATE_DIR")
	}
	return err
}

// within reports whether path is dir, lies below it, or is one of its ancestors.
func within(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, dir+"/") || strings.HasPrefix(dir, path+"/")
}

// Launched reports whether a daemon has left state here.
func (d Dirs) Launched() bool { return fileutil.Exists(filepath.Join(d.State, stateFile)) }

// logPath returns the path of the daemon's log.
func (d Dirs) logPath() string { return filepath.Join(d.State, "weave.log") }

func (d Dirs) lockPath() string { return filepath.Join(d.Run, "weave.lock") }

// SocketPath returns the daemon's socket: in the run directory, or in the state directory while the daemon listens there instead.
// A daemon that starts has no socket yet, and will use the run directory.
func (d Dirs) SocketPath() string {
	path, spare := filepath.Join(d.Run, api.SocketName), filepath.Join(d.ownRun(), api.SocketName)
	if _, err := os.Lstat(path); os.IsNotExist(err) && !d.own && heldNote(d.stateLockPath()) == d.Run && listens(spare) {
		return spare
	}
	return path
}

// listens reports whether a process listens on a unix socket. A socket that is busy or forbidden counts.
func listens(path string) bool {
	conn, err := net.Dial("unix", path)
	if err == nil {
		conn.Close()
	}
	return err == nil || errors.Is(err, unix.EAGAIN) || errors.Is(err, fs.ErrPermission)
}

// NewClient returns a client for the daemon of these directories. The daemon's warnings go to out.
func (d Dirs) NewClient(out console.Streams) *client.Client {
	c := client.New(d.SocketPath())
	c.Warn = func(text string) { out.Warn("%s", text) }
	return c
}

// Own marks this process as the daemon, which must not read the lock files.
func (d *Dirs) Own() { d.own = true }

func (d Dirs) stateLockPath() string { return filepath.Join(d.State, "weave.lock") }
