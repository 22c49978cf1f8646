package launch

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
)

// lockInChild starts a process that takes a lock and holds it until release is called.
func lockInChild(t *testing.T, path, place string) (said string, release func()) {
	t.Helper()
	cmd := helper("lock", path, place)
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	line := make([]byte, 64)
	n, err := stdout.Read(line)
	if err != nil && err != io.EOF {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(line[:n])), func() {
		stdin.Close()
		_ = cmd.Wait()
	}
}

func TestLock(t *testing.T) {
	t.Parallel()
	path := t.TempDir() + "/weave.lock"
	if pids, err := lockHolders(path); len(pids) != 0 || err != nil {
		t.Fatalf("no file: %v, %v", pids, err)
	}
	own, err := takeLock(path, lockOwner)
	if err != nil {
		t.Fatal(err)
	}
	if said, end := lockInChild(t, path, "0"); said != errLocked.Error() {
		t.Errorf("a second supervisor: %q", said)
	} else {
		end()
	}
	said, end := lockInChild(t, path, "1")
	if said != "locked" {
		t.Errorf("the daemon below it: %q", said)
	}
	own.Close()
	// The supervisor is gone, its daemon lives on.
	pids, err := lockHolders(path)
	if len(pids) != 1 || pids[0] == os.Getpid() || err != nil {
		t.Errorf("holders %v, %v", pids, err)
	}
	if _, err := takeLock(path, lockOwner); err != errLocked {
		t.Errorf("beside an orphaned daemon: %v", err)
	}
	end()
	if pids, err := lockHolders(path); len(pids) != 0 || err != nil {
		t.Errorf("after all ended: %v, %v", pids, err)
	}
}

// Commands find the run directory of the daemon that holds the state directory. A second daemon does not use the first one's.
func TestDaemonRun(t *testing.T) {
	t.Parallel()
	base := t.TempDir()
	d := Dirs{State: base + "/state", Run: base + "/run"}
	for _, dir := range []string{d.State, d.Run} {
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	check := func(want string, chosen bool) {
		t.Helper()
		if got := d.daemonRun(chosen); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	hold := func(path, note string) (end func()) {
		t.Helper()
		if err := os.WriteFile(path, []byte(note), 0o600); err != nil {
			t.Fatal(err)
		}
		said, end := lockInChild(t, path, "0")
		if said != "locked" {
			t.Fatal(said)
		}
		return end
	}
	check(d.Run, true)
	end := hold(d.lockPath(), "/elsewhere")
	check(d.Run, false) // with the default state directory, only the run directory counts
	check(d.ownRun(), true)
	end()
	check(d.Run, true)
	defer hold(d.lockPath(), "")() // the lock file has no path, as on a full disk
	check(d.Run, true)
	defer hold(d.stateLockPath(), "/run/of/boot")()
	check("/run/of/boot", false)
}

// A client that is made while the daemon starts must get the socket that the daemon is about to open.
func TestSocketPath(t *testing.T) {
	t.Parallel()
	base := t.TempDir()
	d := Dirs{State: base, Run: base + "/gone"}
	usual := filepath.Join(d.Run, api.SocketName)
	spare := filepath.Join(d.ownRun(), api.SocketName)
	check := func(when, want string) {
		t.Helper()
		if got := d.SocketPath(); got != want {
			t.Errorf("%s: %s, want %s", when, got, want)
		}
	}
	if err := errors.Join(os.WriteFile(d.stateLockPath(), []byte(d.Run), 0o600), os.Mkdir(d.ownRun(), 0o700)); err != nil {
		t.Fatal(err)
	}
	said, end := lockInChild(t, d.stateLockPath(), "0")
	defer end()
	if said != "locked" {
		t.Fatal(said)
	}
	check("the daemon starts", usual)
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: spare, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	check("the daemon has lost its run directory", spare)
	if err := errors.Join(l.Close(), unix.Mknod(spare, unix.S_IFSOCK|0o600, 0)); err != nil {
		t.Fatal(err)
	}
	check("the daemon starts after a crash", usual)
}
