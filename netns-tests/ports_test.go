package netnstests

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// A second weave on one machine picks free ports, reports them and keeps them. Its nickname distinguishes it from the first.
func TestSecondLaunchFindsPorts(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	if lab.Ordinary() {
		skip.Because(t, "it takes root to be two users")
	}
	l := newLab(t, lab.Config{Hosts: 1})
	h := l.Hosts[0]
	one, err := h.NewUser()
	must(t, err)
	two, err := h.NewUser()
	must(t, err)
	if r := one.Weave("launch"); r.RC != 0 || complaints(r) != "" {
		t.Fatal(r)
	}
	if r := two.Weave("launch", "--port", "6784"); r.RC != 1 || !strings.Contains(r.Stderr, "--port chooses another port") {
		t.Errorf("at the first one's HTTP port: %v", r)
	}
	for range 2 { // also when the usual port is free again
		r := two.Weave("launch", "127.0.0.1:6783")
		if r.RC != 0 || !strings.Contains(r.Stderr, "this weave has port 6793") {
			t.Fatal(r)
		}
		for _, at := range []string{"127.0.0.1:6794", "127.0.0.1:6792"} {
			conn, err := h.Dial(at, soon)
			must(t, err)
			conn.Close()
		}
		eventually(t, settle, func() error {
			if got := userRun(t, two.Weave("status", "peers")); !strings.Contains(got, "(host1)") || !strings.Contains(got, "@host1:6793)") {
				return fmt.Errorf("status peers:\n%s", got)
			}
			return nil
		})
		userRun(t, two.Weave("stop"))
		userRun(t, one.Weave("stop"))
		userRun(t, one.Weave("launch"))
	}
	userRun(t, one.Weave("stop"))
	if r := two.Weave("launch"); r.RC != 0 || !strings.Contains(r.Stderr, "this weave has port 6793") {
		t.Errorf("where others know it: %v", r)
	}
	userRun(t, two.Weave("reset"))
	if left, err := filepath.Glob(two.StateDir() + "/*"); err != nil || len(left) > 0 {
		t.Errorf("reset left %v, %v", left, err)
	}
}
