package netnstests

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// space is a network namespace that lives as long as a process in it.
type space struct {
	pid   string
	inode uint64
	end   func()
}

// newSpace starts a process in a new network namespace, and waits until it has entered it.
func newSpace(t *testing.T, h *lab.Host) space {
	t.Helper()
	proc := exec.Command("unshare", "-n", "sleep", "infinity")
	must(t, h.Start(proc))
	s := space{pid: strconv.Itoa(proc.Process.Pid), end: func() { _ = proc.Process.Kill(); _ = proc.Wait() }}
	eventually(t, soon, func() error {
		own, err := os.Readlink("/proc/" + s.pid + "/exe")
		if err != nil || !strings.HasSuffix(own, "sleep") && !strings.Contains(own, "busybox") && !strings.Contains(own, "coreutils") {
			return errors.Join(err, fmt.Errorf("still %s", own))
		}
		return nil
	})
	info, err := os.Stat("/proc/" + s.pid + "/ns/net")
	must(t, err)
	s.inode = info.Sys().(*syscall.Stat_t).Ino
	return s
}

// The kernel reuses the inode number of a deleted namespace. weave must not mistake the new namespace for the old one, so it gets its own
// MAC and address.
//
//	c1 † ── host1 ── c2, with c1's number
func TestNumberOfANamespaceUsedAgain(t *testing.T) { // serial: other tests would take the number
	area.In(t, area.Hosts)
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	var (
		now    space
		ip     string
		before []string
	)
	eventually(t, settle, func() error { // it starts over if another test has taken the number
		old := newSpace(t, h)
		ip = strings.TrimSpace(run(t, h, "attach", old.pid))
		before = strings.Fields(run(t, h, "ps", old.pid))
		old.end()
		return lab.Eventually(soon, func() error {
			for now = newSpace(t, h); now.inode < old.inode; now = newSpace(t, h) { // the kernel takes the lowest free number
				t.Cleanup(now.end)
			}
			if now.inode != old.inode {
				now.end()
				return fmt.Errorf("the kernel has not given %d to another namespace yet", old.inode)
			}
			return nil
		})
	})
	defer now.end()
	if again := strings.TrimSpace(run(t, h, "attach", now.pid)); again == ip {
		t.Errorf("the new namespace got the address of the one that is gone, %s", ip)
	}
	after := strings.Fields(run(t, h, "ps", now.pid))
	if len(before) < 3 || len(after) != len(before) || before[1] == after[1] || before[2] == after[2] {
		t.Errorf("weave ps says of the new namespace %v, of the old one it said %v", after, before)
	}
}
