package netnstests

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"

	"golang.org/x/sys/unix"
)

const (
	// soon is the timeout for things that take milliseconds, allowing for a busy machine.
	soon = 10 * time.Second
	// settle is the timeout for things that involve one of weave's retries or timeouts.
	settle = 40 * time.Second
	// overlayMTU is the default MTU of ethwe.
	overlayMTU = 1376
)

// newLab builds hosts on which nothing runs yet. After a failed test it shows
// the end of every daemon's log.
func newLab(t *testing.T, cfg lab.Config) *lab.Lab {
	t.Helper()
	if area.Of(t) == nil {
		t.Fatal("the test must begin with area.In")
	}
	if err := lab.Available(); err != nil {
		skip.Because(t, err)
	}
	if err := tunUsable(); err != nil {
		skip.Because(t, err)
	}
	if _, err := lab.Binary(); err != nil {
		t.Fatal(err)
	}
	dependOnSources()
	l, err := lab.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeLab(t, l) })
	return l
}

func closeLab(t *testing.T, l *lab.Lab) {
	checkSaved(t, l)
	for _, h := range l.Hosts {
		if t.Failed() {
			text := h.Log()
			t.Logf("end of host%d's log:\n%s", h.Index, text[max(0, len(text)-6000):])
		}
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}

func tunUsable() error {
	f, err := os.OpenFile("/dev/net/tun", os.O_RDWR, 0)
	switch {
	case err == nil:
		return f.Close()
	case errors.Is(err, os.ErrPermission):
		return errors.New("/dev/net/tun may not be opened by this user; as root: chmod 666 /dev/net/tun")
	default:
		return fmt.Errorf("no TAP devices here (%w); as root: modprobe tun", err)
	}
}

// peerWarnings matches launch's warnings about peers that are down, slow to answer, or left out. Tests launch hosts in any order.
var peerWarnings = regexp.MustCompile(`(?m)^WARNING: (.* cannot be reached|this host starts without peers).*\n`)

// launchNotes matches what launch says when nothing is wrong: that the network is open or keeps its password, and how containers join.
// It also matches the list of containers that a reset cuts off.
var launchNotes = regexp.MustCompile(`(?m)^(WARNING: this network has no password|WARNING: --open has no effect|WARNING: this will cut off \d+ containers?|Containers join with): .*\n`)

// complaints returns a command's standard error without launchNotes.
func complaints(r lab.Result) string { return launchNotes.ReplaceAllString(r.Stderr, "") }

// run runs a weave command that must succeed and returns its output.
func run(t *testing.T, h *lab.Host, args ...string) string {
	t.Helper()
	r := h.Weave(args...)
	if r.RC != 0 || r.Err != nil || r.Held || peerWarnings.ReplaceAllString(complaints(r), "") != "" {
		t.Fatalf("on host%d: %v", h.Index, r)
	}
	return r.Stdout
}

// warned runs a weave command that must succeed with just one warning, which contains what. It returns the output.
func warned(t *testing.T, h *lab.Host, what string, args ...string) string {
	t.Helper()
	r := h.Weave(args...)
	if r.RC != 0 || r.Err != nil || r.Held || !regexp.MustCompile(`^WARNING: .*`+regexp.QuoteMeta(what)+`.*\n$`).MatchString(r.Stderr) {
		t.Errorf("want only the warning %q; on host%d: %v", what, h.Index, r)
	}
	return r.Stdout
}

// refused runs a weave command that must exit with rc, print what on standard error, and print nothing on standard output.
func refused(t *testing.T, h *lab.Host, rc int, what string, args ...string) {
	t.Helper()
	r := h.Weave(args...)
	if r.RC != rc || r.Err != nil || r.Stdout != "" || !strings.Contains(r.Stderr, what) {
		t.Errorf("want rc %d and %q on standard error; on host%d: %v", rc, what, h.Index, r)
	}
}

var instanceID = regexp.MustCompile(`^[0-9a-f]{64}\n$`)

// launch starts the host's daemon.
func launch(t *testing.T, h *lab.Host, args ...string) {
	t.Helper()
	if out := run(t, h, append([]string{"launch"}, args...)...); !instanceID.MatchString(out) {
		t.Fatalf("launch on host%d printed %q", h.Index, out)
	}
}

// byDefault gives hosts weave's default, a password of their own. They share no home, unless a later variable names one.
func byDefault(hosts ...*lab.Host) {
	for _, h := range hosts {
		h.Env = append(h.Env, "WEAVE_OPEN=", "HOME=/nonexistent")
	}
}

// eventually fails the test unless check returns nil within limit.
func eventually(t *testing.T, limit time.Duration, check func() error) {
	t.Helper()
	if err := lab.Eventually(limit, check); err != nil {
		t.Fatal(err)
	}
}

// established returns the number of the host's established connections, and the status output.
func established(h *lab.Host) (int, string) {
	r := h.Weave("status", "connections")
	n := 0
	for line := range strings.Lines(r.Stdout) {
		if f := strings.Fields(line); len(f) > 2 && f[2] == "established" {
			n++
		}
	}
	return n, r.String()
}

// waitConnected waits until the host has exactly n established connections.
func waitConnected(t *testing.T, h *lab.Host, n int) {
	t.Helper()
	eventually(t, settle, func() error {
		if got, text := established(h); got != n {
			return fmt.Errorf("host%d has %d of %d established connections: %s", h.Index, got, n, text)
		}
		return nil
	})
}

// waitMesh waits until each of the hosts is connected to all the others.
func waitMesh(t *testing.T, hosts ...*lab.Host) {
	t.Helper()
	for _, h := range hosts {
		waitConnected(t, h, len(hosts)-1)
	}
}

// mesh launches weave on every host, with host 1 as the only target, and waits for the full mesh.
func mesh(t *testing.T, cfg lab.Config, args ...string) *lab.Lab {
	t.Helper()
	l := newLab(t, cfg)
	for _, h := range l.Hosts {
		if h.Index == 1 {
			launch(t, h, args...)
		} else {
			launch(t, h, append([]string{l.Hosts[0].IP}, args...)...)
		}
	}
	waitMesh(t, l.Hosts...)
	return l
}

// container makes a container and attaches it with these addresses.
func container(t *testing.T, h *lab.Host, cidrs ...string) *lab.Container {
	t.Helper()
	c, err := h.NewContainer()
	if err != nil {
		t.Fatal(err)
	}
	run(t, h, append(append([]string{"attach"}, cidrs...), c.Name)...)
	return c
}

// pings waits until the container reaches addr and returns how long that took.
func pings(t *testing.T, c *lab.Container, addr string, limit time.Duration) time.Duration {
	t.Helper()
	return pingsFrom(t, c.NS, addr, limit)
}

// pingsFrom is like pings, for any namespace. Later pings wait longer for their answer, because a busy machine may delay each one.
func pingsFrom(t *testing.T, n *lab.NS, addr string, limit time.Duration) time.Duration {
	t.Helper()
	began := time.Now()
	eventually(t, limit, func() error {
		_, err := n.Ping(addr, 56, max(200*time.Millisecond, time.Since(began)/10))
		return err
	})
	return time.Since(began)
}

// must fails the test on an error. It skips the test if a tool is missing, because an ordinary user cannot install it.
func must(t *testing.T, errs ...error) {
	t.Helper()
	err := errors.Join(errs...)
	if errors.Is(err, exec.ErrNotFound) {
		skip.Because(t, err)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// link describes a network interface.
type link struct {
	Index int
	MTU   int
	MAC   string
	Up    bool
	Addrs []string // IPv4, "IP/LEN"
}

// kill sends SIGKILL to one process. It refuses PID 0, which would kill the test's whole process group.
func kill(pid int) error {
	if pid <= 1 {
		return fmt.Errorf("no process %d to kill", pid)
	}
	return unix.Kill(pid, unix.SIGKILL)
}

// listens opens a TCP listener in a namespace and closes it when the test ends.
func listens(t *testing.T, n *lab.NS, addr string) net.Listener {
	t.Helper()
	var l net.Listener
	must(t, n.Do(func() (err error) {
		l, err = net.Listen("tcp", addr)
		return err
	}))
	t.Cleanup(func() { l.Close() })
	return l
}
