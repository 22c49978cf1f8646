package netnstests

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// smallDisk mounts a tmpfs of 1 MiB on a host's state directory. The returned function fills it.
func smallDisk(t *testing.T, h *lab.Host) (fill func()) {
	t.Helper()
	if err := syscall.Mount("tmpfs", h.StateDir, "tmpfs", 0, "size=1m,mode=700"); err != nil {
		skip.Because(t, "no tmpfs can be mounted here: ", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(h.StateDir, syscall.MNT_DETACH) })
	return func() {
		t.Helper()
		f, err := os.Create(filepath.Join(h.StateDir, "fill"))
		must(t, err)
		defer f.Close()
		for block := make([]byte, 4096); err == nil; {
			_, err = f.Write(block)
		}
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
	}
}

// A full disk blocks only changes, and those requests say why they fail. Frames, restarts and other hosts are unaffected.
//
//	c1 ── host1 (its disk is full) ═══ host2 ── c2
func TestFullDisk(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	h := l.Hosts
	fill := smallDisk(t, h[0])
	launch(t, h[0])
	launch(t, h[1], h[0].IP)
	waitMesh(t, h...)
	p := joinPair(t, l)
	tcp := hold(t, p.c1.NS, p.c2.NS, "10.2.1.2:7")
	tcp.asks(t, soon)
	pid, err := h[0].DaemonPID()
	must(t, err)

	fill()
	long := strings.Repeat("# "+strings.Repeat("x", 97)+"\n", 1500) + "default allow\n"
	if r := h[0].Policy(long); r.RC != 1 || !strings.Contains(r.Stderr, "no space left on device: make room") {
		t.Errorf("a policy that cannot be saved: %v", r)
	}
	for _, host := range h {
		if text := run(t, host, "policy", "show"); text != "" {
			t.Errorf("host%d has a policy that was not saved: %d bytes", host.Index, len(text))
		}
	}
	last, refusal := untilRefused(t, h[0])
	if !strings.Contains(refusal.Stderr, "no space left on device: make room") || strings.Count(refusal.Stderr, "\n") != 1 {
		t.Errorf("an attach that cannot be saved: %v", refusal)
	}
	if err := last.WithLink("ethwe", func(*netlink.Handle, netlink.Link) error { return nil }); err == nil {
		t.Error("what was refused is attached")
	}
	eventually(t, soon, func() error { // status reports the last write, and a small one may fit in the file's free pages
		h[0].Policy(long)
		if text := run(t, h[0], "status"); !strings.Contains(text, "DiskFault: ") {
			return fmt.Errorf("status does not tell of the disk:\n%s", text)
		}
		return nil
	})
	tcp.asks(t, soon)
	if now, err := h[0].DaemonPID(); now != pid || err != nil {
		t.Errorf("the daemon was %d and is %d, %v", pid, now, err)
	}

	must(t, kill(pid))
	waitMesh(t, h...)
	pings(t, p.c1, "10.2.1.2", settle)

	must(t, os.Remove(filepath.Join(h[0].StateDir, "fill")))
	run(t, h[0], "attach", last.Name)
	eventually(t, settle, func() error {
		if text := run(t, h[0], "status"); strings.Contains(text, "DiskFault: ") {
			return fmt.Errorf("the disk has room: %s", text)
		}
		return nil
	})
}

// A daemon starts from its saved state on a read-only disk, and saves again once the disk is writable:
//
//	c1 ── host1 (read-only) ═══ host2 ── c2
func TestReadOnlyDisk(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	h := l.Hosts
	smallDisk(t, h[0])
	launch(t, h[0])
	launch(t, h[1], h[0].IP)
	waitMesh(t, h...)
	p := joinPair(t, l)
	run(t, h[0], "stop")
	eventually(t, soon, func() error { return gone(h[0]) })
	must(t, syscall.Mount("", h[0].StateDir, "", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))

	if r := h[0].Weave("launch", h[1].IP); r.RC != 0 || !strings.Contains(r.Stderr, "cannot save this launch") {
		t.Fatalf("want a daemon and a warning: %v", r)
	}
	waitMesh(t, h...)
	pings(t, p.c1, "10.2.1.2", settle)
	c, err := h[0].NewContainer()
	must(t, err)
	refused(t, h[0], 1, "read-only file system: mount it writable", "attach", c.Name)
	must(t, syscall.Mount("", h[0].StateDir, "", syscall.MS_REMOUNT, ""))
	run(t, h[0], "attach", c.Name)
}

// untilRefused attaches containers until the disk has no room for one more.
func untilRefused(t *testing.T, h *lab.Host) (*lab.Container, lab.Result) {
	t.Helper()
	for range 60 {
		c, err := h.NewContainer()
		must(t, err)
		if r := h.Weave("attach", c.Name); r.RC != 0 {
			return c, r
		}
	}
	t.Fatal("a full disk takes everything")
	return nil, lab.Result{}
}
