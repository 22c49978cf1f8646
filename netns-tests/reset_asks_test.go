package netnstests

import (
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// On a terminal, reset and leave ask before containers or the last copy of the network's state go.
func TestResetAsks(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	launch(t, h[0])
	launch(t, h[1], h[0].IP)
	launch(t, h[2], h[0].IP)
	for _, host := range h {
		prints(t, `(?s)( up .*){3}`, host.Weave, "hosts")
	}
	asks := func(h *lab.Host, reason, answer string, args ...string) *terminalJob {
		t.Helper()
		j := onTerminal(t, h, args...)
		j.shows(reason + `.*\s+Go on\? \[y/N\] $`)
		j.press(answer)
		return j
	}
	declines := func(h *lab.Host, reason, answer string, args ...string) {
		t.Helper()
		j := asks(h, reason, answer, args...)
		j.shows("nothing was changed")
		if j.cmd.Wait() == nil {
			t.Errorf("%q succeeds after the answer %q", args, answer)
		}
	}
	const left = "and weave no longer runs here.\r\n"
	onTerminal(t, h[2], "leave").ends(left) // nothing is lost

	c := container(t, h[1])
	run(t, h[1], "attach", c.Name)
	declines(h[1], "cut off 1 container", "\n", "reset")
	declines(h[1], "cut off 1 container", "no\n", "leave", "--force")
	prints(t, `10\.\d+\.\d+\.\d+/12`, h[1].Weave, "ps")
	asks(h[1], "cut off 1 container", "y\n", "leave").ends(left)

	const last = "the last copy of the network's state"
	prints(t, `^([^\n]*\n?)$`, h[0].Weave, "hosts")
	declines(h[0], last, "\x04", "leave")
	declines(h[0], last, "n\n", "reset")
	run(t, h[0], "stop")
	declines(h[0], "may cut off containers, and erase "+last, "n\n", "reset", "--force")
	launch(t, h[0], "--resume")
	if r := h[0].Weave("reset"); r.RC != 0 || r.Stderr != "" {
		t.Errorf("a script gets %v", r)
	}
}
