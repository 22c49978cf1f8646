package main

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/util/fileutil"
)

// The notifications of sd_notify(3).
const (
	saidReady    = "READY=1"
	saidWatchdog = "WATCHDOG=1"
	saidStopping = "STOPPING=1"
)

// words receives notifications as a service manager does.
type words struct {
	t      *testing.T
	conn   *net.UnixConn
	socket string
}

func listenForNotify(t *testing.T) words {
	t.Helper()
	dir, err := os.MkdirTemp("", "weave") // a short path, as sockets need
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	socket := filepath.Join(dir, "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return words{t, conn, socket}
}

// next returns the next notification, or "" after the timeout.
func (w words) next(timeout time.Duration) string {
	w.t.Helper()
	if err := w.conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		w.t.Fatal(err)
	}
	buf := make([]byte, 100)
	n, err := w.conn.Read(buf)
	if os.IsTimeout(err) {
		return ""
	}
	if err != nil {
		w.t.Fatal(err)
	}
	return string(buf[:n])
}

func (w words) expect(want string) {
	w.t.Helper()
	if got := w.next(testTimeout); got != want {
		w.t.Fatalf("the service manager heard %q, want %q", got, want)
	}
}

// underManager starts a daemon in the foreground as a service manager does.
func underManager(t *testing.T, w words, nickname string, env ...string) *exec.Cmd {
	t.Helper()
	dir := filepath.Dir(w.socket)
	cmd := exec.Command("/proc/self/exe", "launch", "--foreground", "--nickname", nickname)
	cmd.Args[0] = "weave-fake"
	cmd.Env = append(os.Environ(),
		"NOTIFY_SOCKET="+w.socket, "WEAVE_STATE_DIR="+filepath.Join(dir, "state"), "WEAVE_RUN_DIR="+dir,
		"WEAVE_HTTP_ADDR="+filepath.Join(dir, "http"), "WEAVE_STATUS_ADDR="+filepath.Join(dir, "status"))
	cmd.Env = append(cmd.Env, env...)
	var log strings.Builder
	cmd.Stderr = &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if t.Failed() {
			t.Log(log.String())
		}
	})
	return cmd
}

// The daemon notifies the service manager when it is ready, while it is alive, and when it stops.
func TestServiceManagerIsInformed(t *testing.T) {
	t.Parallel()
	w := listenForNotify(t)
	daemon := underManager(t, w, "host1", "WATCHDOG_USEC=300000")
	w.expect(saidReady)
	w.expect(saidWatchdog)
	w.expect(saidWatchdog)
	if err := daemon.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	word := w.next(testTimeout)
	for word == saidWatchdog {
		word = w.next(testTimeout)
	}
	if word != saidStopping {
		t.Errorf("at its end the daemon said %q", word)
	}
	if err := daemon.Wait(); err != nil {
		t.Errorf("the daemon ended with %v", err)
	}
}

// Without a watchdog the daemon reports READY once. It ignores a watchdog that is meant for another process.
func TestServiceManagerWithoutWatchdog(t *testing.T) {
	t.Parallel()
	w := listenForNotify(t)
	daemon := underManager(t, w, "host1", "WATCHDOG_USEC=3000", "WATCHDOG_PID=1")
	w.expect(saidReady)
	if word := w.next(200 * time.Millisecond); word != "" {
		t.Errorf("nobody waits for %q", word)
	}
	if err := daemon.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	w.expect(saidStopping)
}

// A daemon does not report READY before it is ready.
func TestServiceManagerWaits(t *testing.T) {
	t.Parallel()
	w := listenForNotify(t)
	daemon := underManager(t, w, "unready")
	c := client.New(filepath.Join(filepath.Dir(w.socket), api.SocketName))
	await(t, func(ctx context.Context) error {
		_, err := client.Get(ctx, c, api.GetInstance)
		return err
	})
	if word := w.next(5 * launch.PollInterval); word != "" {
		t.Errorf("a daemon that is not ready said %q", word)
	}
	if err := daemon.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	w.expect(saidStopping)
}

// A daemon keeps the lock in its state directory although it polls its own socket while that is missing.
func TestServiceKeepsItsLock(t *testing.T) {
	t.Parallel()
	w := listenForNotify(t)
	daemon := underManager(t, w, "host1", "WATCHDOG_USEC=30000")
	w.expect(saidReady)
	d := launch.Dirs{State: filepath.Join(filepath.Dir(w.socket), "state"), Run: filepath.Dir(w.socket)}
	for word := saidReady; word != ""; word = w.next(300 * time.Millisecond) { // the notifications end when the polls miss the socket
		if err := fileutil.Remove(filepath.Join(d.Run, api.SocketName)); err != nil {
			t.Fatal(err)
		}
	}
	if pids, err := holdersIn(d.State); len(pids) != 1 || pids[0] != daemon.Process.Pid {
		t.Errorf("holders %v, %v, want %d", pids, err, daemon.Process.Pid)
	}
}
