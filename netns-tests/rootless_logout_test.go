package netnstests

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// The end of a user's last login session removes the run directory. The daemon and its containers keep running, and commands still find
// them.
func TestRootlessLogout(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 1})
	u := user(t, l.Hosts[0])
	box(t, u, "10.2.1.1/24")
	attached := userRun(t, u.Weave("ps"))
	must(t, os.RemoveAll(u.RunDir()))
	eventually(t, settle, func() error {
		if r := u.Weave("ps"); r.Stdout != attached {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	must(t, os.RemoveAll(u.RunDir()))
	if r := u.Launch(); r.RC == 0 || !strings.Contains(r.Stderr, "'weave stop'") {
		t.Errorf("a second launch: %v", r)
	}
	must(t, os.RemoveAll(u.RunDir()))
	running := slices.DeleteFunc(u.Daemons(), lab.IsKeeper)
	if r := u.Weave("stop"); r.RC != 0 || r.Stderr != "" {
		t.Error(r)
	}
	for _, pid := range u.Daemons() {
		if slices.Contains(running, pid) {
			t.Errorf("stop returned before process %d ended", pid)
		}
	}
	must(t, os.RemoveAll(u.RunDir()))
	eventually(t, soon, func() error { // the keeper ends when it finds its socket gone
		if left := u.Daemons(); len(left) > 0 {
			return fmt.Errorf("processes %v outlived stop", left)
		}
		return nil
	})
	userRun(t, u.Launch())
}
