package netnstests

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A change of the policy is in force on all hosts when the command returns, or a warning names each host on which it may not be.
func TestPolicyIsConfirmed(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	hosts := mesh(t, lab.Config{Hosts: 3}).Hosts
	for _, h := range hosts[1:] {
		_, ip := attached(t, h)
		prints(t, "host", hosts[0].Weave, "policy", "test", ip, ip)
	}
	warns := func(r lab.Result, output, want string) {
		t.Helper()
		if r.RC != 0 || !strings.HasPrefix(r.Stdout, output) || !regexp.MustCompile("^"+want+"$").MatchString(r.Stderr) {
			t.Errorf("want the warnings %q: %v", want, r)
		}
	}
	warns(hosts[0].Policy("default deny\n"), "no policy was enforced before\n", "")
	for _, h := range hosts {
		if got := run(t, h, "policy", "show"); got != "default deny\n" {
			t.Errorf("host%d has %q", h.Index, got)
		}
	}
	run(t, hosts[2], "stop")
	waitConnected(t, hosts[0], 1)
	resume, err := hosts[1].Stall()
	must(t, err)
	defer resume()
	const stopped = `WARNING: host3 has not confirmed the change, and may still apply the policy before: it is not reachable; .*\n`
	warns(hosts[0].Policy("deny * -> * 22\ndefault allow\n"), "- default deny\n+ deny * -> * 22\n+ default allow\n",
		`WARNING: line 1: 22 is the number of an IP protocol here, not a port; did you mean 'deny \* -> \* tcp 22'\?\n`+
			`WARNING: host2 has not confirmed the change.*\n`+stopped)
}

// Any host that has seen both policies returns to the one before, also after a restart.
func TestPolicyUndo(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	one, two := l.Hosts[0], l.Hosts[1]
	launch(t, one)
	const first, second = "default deny\n", "default allow\n"
	undoes := func(h *lab.Host, want, warning string) {
		t.Helper()
		r := h.Weave("policy", "undo")
		if got := run(t, h, "policy", "show"); r.RC != 0 || got != want || !strings.Contains(r.Stderr, warning) || warning == "" && r.Stderr != "" {
			t.Fatalf("host%d has %q, want %q and the warning %q after %v", h.Index, got, want, warning, r)
		}
	}
	refused(t, one, 1, "nothing to undo", "policy", "undo")
	good(t, one.Policy(first))
	undoes(one, "", "everything is allowed")
	undoes(one, first, "")

	launch(t, two, one.IP)
	prints(t, "deny", two.Weave, "policy", "show")
	refused(t, two, 1, "(host1), where the present one was set", "policy", "undo")
	waitMesh(t, one, two)
	good(t, one.Policy(second))
	good(t, one.Policy(second)) // a repeated command is no change
	run(t, two, "stop")
	launch(t, two, one.IP)
	waitMesh(t, one, two)
	undoes(two, first, "")
	undoes(one, second, "")
}

// Other hosts know all labels of a container, so a new policy applies to it while its daemon is down. They also know if labels are missing.
func TestPolicyKnowsAllLabels(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	hosts := mesh(t, lab.Config{Hosts: 2}).Hosts
	many := map[string]string{"zone": "dmz"}
	for i := range 70 {
		many[fmt.Sprint("proxy.rule", i)] = "x"
	}
	for i, f := range []*figure{{name: "proxy", labels: many}, {name: "plain", labels: map[string]string{}}, {name: "unread", labels: map[string]string{"weave.unknown": "labels"}}} {
		c, err := hosts[1].NewContainer()
		must(t, err)
		f.number, f.labels["weave.cidr"] = i, placeAddr(i).String()+"/24"
		must(t, (&modelHost{runDir: hosts[1].RunDir}).hook(f, c.PID, "creating"))
		succeeds(t, hosts[0].Weave, "policy", "test", f.name, "10.9.0.1")
	}
	run(t, hosts[1], "stop")
	waitConnected(t, hosts[0], 0)
	good(t, hosts[0].Policy("group dmz label zone=dmz\ndeny dmz -> *\ndefault allow\n"))
	for name, want := range map[string]int{"proxy": 2, "plain": 0, "unread": 2} {
		if r := hosts[0].Weave("policy", "test", name, "10.9.0.1"); r.RC != want || strings.Contains(r.Stderr, "does not know all") != (name == "unread") {
			t.Errorf("want the exit code %d: %v", want, r)
		}
	}
}
