package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/diskfault"
)

// dirs holds the absolute paths of a daemon's directories. Daemons with different directories are independent.
type dirs struct {
	state string // survives a reboot: identity, targets, attachments, log
	run   string // lasts until a reboot: sockets, lock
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

// findDirs returns the directories that the environment names. The defaults are the system's for root, and the XDG directories for other
// users. A user's default state directory is this machine's alone; see home.
func findDirs() (dirs, error) {
	state, err := findState(os.Getenv, os.Geteuid())
	if err != nil {
		return dirs{}, err
	}
	if state, err = filepath.Abs(state); err != nil {
		return dirs{}, err
	}
	d, chosen := dirs{state: state, home: homeOf(state)}, os.Getenv("WEAVE_STATE_DIR") != ""
	if !chosen && os.Geteuid() != 0 {
		m, _ := thisMachine()
		d.home = home(state)
		d.state = d.home.find(m, ranHere)
	}
	if d.run, err = filepath.Abs(findRun(os.Getenv, os.Geteuid(), d.state)); err != nil {
		return dirs{}, err
	}
	if os.Getenv("WEAVE_RUN_DIR") == "" {
		d.run = d.daemonRun(chosen)
	}
	return d, nil
}

// daemonRun returns the run directory of the daemon that holds d.state. That may differ from d.run, because a user has another run
// directory at boot than after a login. If the user chose the state directory and d.run is taken or not writable, daemonRun returns a
// private one.
func (d dirs) daemonRun(chosen bool) string {
	if run := heldNote(d.stateLockPath()); run != "" {
		return run
	}
	if state := heldNote(d.lockPath()); chosen && state != "" && state != d.state {
		return d.ownRun()
	}
	if chosen && d.run == rootRun && denied(rootRun) { // root only in a user namespace
		return d.ownRun()
	}
	return d.run
}

// ownRun returns a run directory inside the state directory, which no other daemon uses.
func (d dirs) ownRun() string { return filepath.Join(d.state, "run") }

// holders returns the PIDs of the processes that hold these directories, the supervisor first.
func (d dirs) holders() ([]int, error) {
	pids, err := lockHolders(d.lockPath())
	if err != nil || len(pids) > 0 || heldNote(d.stateLockPath()) != d.run {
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
	if base := getenv("XDG_RUNTIME_DIR"); filepath.IsAbs(base) && isDir(base) && !denied(base) {
		return filepath.Join(base, "weave")
	}
	if base := filepath.Join("/run/user", strconv.Itoa(uid)); isDir(base) {
		return filepath.Join(base, "weave")
	}
	return dirs{state: state}.ownRun()
}

// checkRoot fails for the root of a user namespace (unshare -Urnm), which gets root's default state directory but cannot write to it.
func (d dirs) checkRoot() error {
	if os.Geteuid() != 0 || d.state != rootState || !denied(rootState) {
		return nil
	}
	return fmt.Errorf("%s: permission denied: the root of a user namespace (unshare -U) cannot write there. Name a directory of your own for all commands:\n"+
		"export WEAVE_STATE_DIR=$HOME/.local/state/weave-unshared", rootState)
}

// warnRuntimeDir warns if findRun passed over XDG_RUNTIME_DIR.
func (inv *invocation) warnRuntimeDir() {
	base := os.Getenv("XDG_RUNTIME_DIR")
	if os.Geteuid() == 0 || os.Getenv("WEAVE_RUN_DIR") != "" || !filepath.IsAbs(base) {
		return
	}
	switch {
	case !isDir(base):
		inv.warn("XDG_RUNTIME_DIR names %s, which is not an existing directory: weave keeps its sockets in %s", base, inv.dirs.run)
	case denied(base):
		inv.warn("XDG_RUNTIME_DIR names %s, which this user cannot write to: weave keeps its sockets in %s", base, inv.dirs.run)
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

// prepare creates both directories. It leaves existing ones unchanged, and refuses those that other users can write to.
func (d dirs) prepare() error {
	for _, dir := range []string{d.state, d.run} {
		if err := diskfault.Private(dir); err != nil {
			return err
		}
	}
	return nil
}

// explain adds advice to an error about a path in one of the directories.
func (d dirs) explain(err error) error {
	at, ok := errors.AsType[*fs.PathError](err)
	switch {
	case !ok:
		return err
	case within(at.Path, d.run):
		return diskfault.Explain(err, at.Path, "WEAVE_RUN_DIR")
	case within(at.Path, d.state):
		return diskfault.Explain(err, at.Path, "WEAVE_STATE_DIR")
	}
	return err
}

// within reports whether path is dir, lies below it, or is one of its ancestors.
func within(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, dir+"/") || strings.HasPrefix(dir, path+"/")
}

// launched reports whether a daemon has left state here.
func (d dirs) launched() bool { return exists(filepath.Join(d.state, stateFile)) }

func (d dirs) logPath() string { return filepath.Join(d.state, "weave.log") }

func (d dirs) lockPath() string { return filepath.Join(d.run, "weave.lock") }

// socketPath returns the daemon's socket: in the run directory, or in the state directory if the daemon could not use the run directory.
func (d dirs) socketPath() string {
	path, spare := filepath.Join(d.run, api.SocketName), filepath.Join(d.ownRun(), api.SocketName)
	if _, err := os.Lstat(path); os.IsNotExist(err) && !d.own && heldNote(d.stateLockPath()) == d.run {
		return spare
	}
	return path
}

func (d dirs) stateLockPath() string { return filepath.Join(d.state, "weave.lock") }

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// removeExisting removes files. A file that does not exist is not an error.
func removeExisting(paths ...string) error {
	var errs []error
	for _, path := range paths {
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
