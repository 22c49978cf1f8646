package netnstests

import (
	"fmt"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A command run with or without sudo by mistake says which user's daemon is running.
func TestForgottenSudo(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	u := user(t, h)
	root, other := "root's weave runs here", fmt.Sprintf("user %d's weave runs here", u.UID)
	if lab.Ordinary() { // the two are in different user namespaces and cannot identify each other
		root, other = "Have you launched it?", "Have you launched it?"
	}
	refused(t, h, 7, other, "report")
	userRun(t, u.Weave("stop"))
	userRun(t, u.Weave("reset", "--force"))
	launch(t, h)
	for _, c := range []struct {
		verb string
		rc   int
	}{{"status", 1}, {"report", 7}, {"connect x", 7}, {"stop", 0}, {"reset", 0}} {
		r := u.Weave(strings.Fields(c.verb)...)
		if said := strings.Contains(r.Stderr, root); r.RC != c.rc || r.Stdout != "" || !said && c.rc != 0 {
			t.Errorf("want rc %d and %q on standard error: %v", c.rc, root, r)
		}
	}
}

// A command fails with a clear error if the container is unknown.
func TestUnknownContainer(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	refused(t, h, 1, "nosuch", "attach", "10.2.1.1/24", "nosuch")
	refused(t, h, 1, "nosuch", "detach", "nosuch")
	refused(t, h, 1, "nosuch", "detach", "10.2.1.1/24", "nosuch")
	refused(t, h, 1, "nosuch", "dns-add", "10.1.1.1", "nosuch", "-h", "x.weave.local")
	refused(t, h, 1, "nosuch", "dns-remove", "nosuch")
	if out := run(t, h, "status", "dns"); out != "" {
		t.Errorf("names of nobody: %q", out)
	}
	c, err := h.NewContainer()
	must(t, err)
	if out := warned(t, h, "has no address in", "detach", c.Name); out != "\n" { // detaching an existing container without addresses is not an error
		t.Errorf("detach printed %q", out)
	}
}
