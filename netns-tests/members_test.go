package netnstests

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// expel and admit, run on one host, take effect on all hosts:
//
//	host1 ═══ host2 ═══ host3   host3 is expelled, let in again, then reinstalled with the same --name
func TestExpelledAndReinstalledHost(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3})
	h := l.Hosts
	const name = "02:00:00:00:00:33"
	launch(t, h[0])
	launch(t, h[1], h[0].IP)
	launch(t, h[2], "--name", name, h[0].IP, h[1].IP)
	waitMesh(t, h...)
	c1, c3 := container(t, h[0], "10.2.1.1/24"), container(t, h[2], "10.2.1.3/24")
	pings(t, c1, "10.2.1.3", soon)

	run(t, h[0], "expel", name)
	eventually(t, 10*time.Second, func() error { // sooner than a data session would expire
		if _, err := c3.Ping("10.2.1.1", 56, 200*time.Millisecond); err == nil {
			return errors.New("its containers still reach others")
		}
		return nil
	})
	for _, other := range h[:2] {
		eventually(t, soon, func() error { return hasPeer(other, name, false) })
	}
	waitMesh(t, h[:2]...)
	refused := func(why string) {
		t.Helper()
		eventually(t, settle, func() error {
			if text := h[2].Weave("status", "connections").Stdout; strings.Count(text, why) < 2 {
				return fmt.Errorf("not refused by both: %q", text)
			}
			return nil
		})
	}
	refused("was expelled")
	run(t, h[1], "stop")
	launch(t, h[1], h[0].IP)
	waitMesh(t, h[:2]...)
	run(t, h[2], "connect", h[1].IP)
	refused("was expelled") // also by the restarted host

	run(t, h[1], "admit", name) // on another host than the one that expelled it
	run(t, h[2], "connect", h[0].IP, h[1].IP)
	waitMesh(t, h...)
	pings(t, c1, "10.2.1.3", settle)

	run(t, h[2], "reset", "--force")
	launch(t, h[2], "--name", name, h[0].IP, h[1].IP)
	refused("shows another key")
	run(t, h[0], "admit", name)
	run(t, h[2], "connect", h[0].IP, h[1].IP)
	waitMesh(t, h...)

	if r := h[0].Weave("admit", name); r.RC == 0 || !strings.Contains(r.Stderr, "is in the network") {
		t.Errorf("a member is let in again: %v", r)
	}
	if r := h[0].Weave("expel", "nobody"); r.RC == 0 || !strings.Contains(r.Stderr, "no host is known here as nobody") {
		t.Errorf("expelled nobody: %v", r)
	}
}

// hasPeer returns an error unless the presence of name among the host's peers equals want.
func hasPeer(h *lab.Host, name string, want bool) error {
	if text := h.Weave("status", "peers").Stdout; strings.Contains(text, name) != want {
		return fmt.Errorf("host%d sees %q", h.Index, text)
	}
	return nil
}
