package netnstests

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// trusting returns a stopped host on a small disk, whose last launch trusted a subnet.
func trusting(t *testing.T) (h *lab.Host, fill func()) {
	t.Helper()
	h = newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	fill = smallDisk(t, h)
	launch(t, h, "--trusted-subnets", "10.48.0.0/16")
	run(t, h, "stop")
	must(t, gone(h))
	return h, fill
}

// despiteDisk is like run, but allows warnings.
func despiteDisk(t *testing.T, h *lab.Host, args ...string) {
	t.Helper()
	if r := h.Weave(args...); r.RC != 0 {
		t.Fatal(r)
	}
}

// resumesWithoutTrust stops the daemon and resumes it. A reboot in between empties the run directory.
func resumesWithoutTrust(t *testing.T, h *lab.Host, reboot bool) {
	t.Helper()
	despiteDisk(t, h, "stop")
	must(t, gone(h))
	if reboot {
		must(t, os.RemoveAll(h.RunDir))
	}
	despiteDisk(t, h, "launch", "--resume")
	if text := run(t, h, "status"); strings.Contains(text, "10.48.0.0") {
		t.Fatalf("the dropped option is back: %s", text)
	}
}

func TestLaunchOnReadOnlyDiskIsContinued(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h, _ := trusting(t)
	complains := func(want bool) {
		t.Helper()
		eventually(t, settle, func() error {
			if text := run(t, h, "status"); strings.Contains(text, "cannot save this launch") != want {
				return fmt.Errorf("want the problem: %t\n%s", want, text)
			}
			return nil
		})
	}
	must(t, syscall.Mount("", h.StateDir, "", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
	despiteDisk(t, h, "launch")
	resumesWithoutTrust(t, h, false)
	complains(true)
	must(t, syscall.Mount("", h.StateDir, "", syscall.MS_REMOUNT, ""))
	complains(false)
	_, err := os.Stat(filepath.Join(h.StateDir, "weave.boot"))
	must(t, err)
	resumesWithoutTrust(t, h, true)
}

func TestLaunchOnFullDiskOutlastsReboot(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h, fill := trusting(t)
	fill()
	despiteDisk(t, h, "launch")
	resumesWithoutTrust(t, h, true)
}
