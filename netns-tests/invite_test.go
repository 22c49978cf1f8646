package netnstests

import (
	"fmt"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// invited runs `weave invite` and returns the printed command as arguments for weave.
func invited(t *testing.T, h *lab.Host, args ...string) []string {
	t.Helper()
	first := run(t, h, "password", "list") == ""
	r := h.Weave(append([]string{"invite"}, args...)...)
	good(t, r)
	noted := strings.Contains(r.Stderr, "has a password now") && strings.Count(r.Stderr, "\n") == 1
	if first && !noted || !first && r.Stderr != "" {
		t.Errorf("want one line with the network's first password only (first: %v): %v", first, r)
	}
	text := r.Stdout
	line, ok := strings.CutSuffix(text, "\n")
	command, found := strings.CutPrefix(line, "weave ")
	if !ok || !found || strings.Contains(line, "\n") {
		t.Fatalf("invite printed %q, should be one command", text)
	}
	return strings.Fields(command)
}

// The first invitation closes a network without a password to strangers, and does not cut off any member:
//
//	host1 ═══ host2 ═══ host3   host3 is away meanwhile; host4 is a stranger, and then invited
func TestInvitationClosesANetwork(t *testing.T) {
	area.In(t, area.Hosts, area.Kernel)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 4})
	h := l.Hosts
	launch(t, h[0])
	launch(t, h[1], h[0].IP)
	launch(t, h[2], h[1].IP)
	waitMesh(t, h[:3]...)
	run(t, h[2], "stop")
	p := joinPair(t, l)
	tcp := hold(t, p.c1.NS, p.c2.NS, "10.2.1.2:7")
	tcp.asks(t, soon)

	command := invited(t, h[0])
	acceptedBy(t, h[1], 2, 2)
	tcp.asks(t, soon)
	launchRefused(t, h[3], h[0].IP+" has a password and this host has none", h[0].IP)
	run(t, h[3], "stop")
	good(t, h[3].Weave(command...))
	waitMesh(t, h[0], h[1], h[3])

	launch(t, h[2], h[1].IP) // with its usual arguments
	waitMesh(t, h...)
	acceptedBy(t, h[2], 4, 4)
	run(t, h[1], "stop")
	launch(t, h[1], h[3].IP) // no password argument: it has saved the password
	waitMesh(t, h...)
	pings(t, p.c1, "10.2.1.2", settle)
	run(t, h[3], "stop")
	good(t, h[3].Weave(command...)) // as a unit file does at each start
	waitMesh(t, h...)

	run(t, h[2], "reset")
	refusedInvitation(t, h[2], command, "has let another one in")
	open := invited(t, h[1], "--for", "1h", h[1].IP)
	if !strings.HasSuffix(open[len(open)-1], "@"+h[1].IP) {
		t.Errorf("invited by %q, want the address %s", open, h[1].IP)
	}
	good(t, h[2].Weave(open...))
	waitMesh(t, h...)
	run(t, h[2], "reset")
	run(t, h[1], "invite", "--cancel")
	refusedInvitation(t, h[2], open, "was withdrawn")
}

// Two halves of a network that each got a password while they were apart merge again when they meet:
//
//	host1 ═══ host2   never both up when one invites
func TestPasswordsOfTwoHalves(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	h := l.Hosts
	launch(t, h[0])
	launch(t, h[1], h[0].IP)
	waitMesh(t, h...)
	run(t, h[1], "stop")
	invited(t, h[0])
	acceptedBy(t, h[0], 1, 1)
	run(t, h[0], "stop")
	launch(t, h[1], h[0].IP)
	invited(t, h[1])
	acceptedBy(t, h[1], 1, 1)
	launch(t, h[0])
	waitMesh(t, h...)
	acceptedBy(t, h[0], 2, 2, 2)
	acceptedBy(t, h[1], 2, 2, 2)
	pings(t, joinPair(t, l).c1, "10.2.1.2", soon)
}

// refusedInvitation checks that launching with an unusable invitation fails and says why.
func refusedInvitation(t *testing.T, h *lab.Host, command []string, why string) {
	t.Helper()
	if r := h.Weave(command...); r.RC != 1 || !strings.Contains(r.Stderr, "cannot join the network: ") || !strings.Contains(r.Stderr, why) {
		t.Error(fmt.Errorf("should fail as the invitation %s: %v", why, r))
	}
}

// launch says in one line that a network without a password is open. It names the host's public address, if there is one.
func TestLaunchWarnsOfAnOpenNetwork(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 1})
	h := l.Hosts[0]
	const public = "192.88.99.7" // from a deprecated range (RFC 7526), so that it belongs to no real host
	for _, c := range []struct {
		address string
		args    []string
		open    string
	}{
		{address: "100.64.0.7/24", open: "port 6783"},
		{address: public + "/24", open: public + ":6783"},
		{address: public + "/24", args: []string{"--host", "127.0.0.1", "--port", "7783"}, open: "port 7783"}, // to the host's other users
		{address: public + "/24", args: []string{"--password", "x"}},
	} {
		must(t, h.AddAddr("eth0", c.address))
		r := h.Weave(append([]string{"launch", "--runtime=none"}, c.args...)...)
		good(t, r)
		want := ""
		if c.open != "" {
			want = "WARNING: this network has no password: anyone who reaches " + c.open + " can join it. 'weave invite' closes it\n"
		}
		if r.Stderr != want {
			t.Errorf("with %s, launch %q says %q, want %q", c.address, c.args, r.Stderr, want)
		}
		run(t, h, "stop")
		must(t, h.DelAddr("eth0", c.address))
	}
}
