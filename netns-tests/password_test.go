package netnstests

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

var passwordLine = regexp.MustCompile(`^([0-9a-f]{16}) accepted by (\d+) of (\d+) peers\n`)

// acceptedBy waits until a host's password list shows, for each password, that counts[i] of peers accept it. It returns the passwords' IDs.
func acceptedBy(t *testing.T, h *lab.Host, peers int, counts ...int) (ids []string) {
	t.Helper()
	eventually(t, soon, func() error {
		ids = nil
		text := run(t, h, "password", "list")
		for i, line := range strings.SplitAfter(strings.TrimSuffix(text, "\n")+"\n", "\n") {
			m := passwordLine.FindStringSubmatch(line)
			if m == nil && line == "" && i == len(counts) {
				return nil
			}
			if m == nil || i >= len(counts) || m[2] != fmt.Sprint(counts[i]) || m[3] != fmt.Sprint(peers) {
				return fmt.Errorf("host%d lists %q, want %v of %d", h.Index, text, counts, peers)
			}
			ids = append(ids, m[1])
		}
		return fmt.Errorf("host%d lists %q", h.Index, text)
	})
	return ids
}

// The password of a running network is changed host by host, without breaking connections:
//
//	c1 ── host1 ═══ host2 ── c2,  host3 joins with the new one; host4 knows only the old one
func TestRollingPassword(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 4})
	h := l.Hosts
	launch(t, h[0], "--password", "old, with a comma")
	launch(t, h[1], h[0].IP, "--password", "old, with a comma")
	waitMesh(t, h[:2]...)
	p := joinPair(t, l)
	tcp := hold(t, p.c1.NS, p.c2.NS, "10.2.1.2:7")
	tcp.asks(t, soon)
	ids := acceptedBy(t, h[0], 2, 2)

	file := filepath.Join(h[0].StateDir, "new-password")
	must(t, os.WriteFile(file, []byte("brand new\n"), 0o600))
	run(t, h[0], "password", "add", "--file", file)
	acceptedBy(t, h[1], 2, 2, 1)
	acceptedBy(t, h[0], 2, 2, 1)
	run(t, h[1], "password", "add", "brand new")
	acceptedBy(t, h[0], 2, 2, 2)
	tcp.asks(t, soon)
	launch(t, h[2], h[1].IP, "--password", "brand new", "--password", "another")
	waitMesh(t, h[:3]...)

	warned(t, h[0], "still admits hosts at host2", "password", "retire", "old, with a comma")
	acceptedBy(t, h[1], 3, 1, 3, 1)
	outputHas(t, h[0], "password list", ids[0]+" accepted by 1 of 3", true)
	outputHas(t, h[0], "status", "a retired password still admits hosts at host2", true)
	run(t, h[1], "password", "retire", ids[0]) // by its ID
	tcp.asks(t, soon)
	acceptedBy(t, h[2], 3, 3, 1)
	launchRefused(t, h[3], h[0].IP+" does not accept this host's password", h[0].IP, "--password", "old, with a comma")
	if text := run(t, h[3], "status", "connections"); !strings.Contains(text, "password mismatch") {
		t.Errorf("host4 says %q", text)
	}
	// The new password works for new connections and sessions, also after a crash.
	pid, err := h[1].DaemonPID()
	must(t, err, kill(pid))
	waitMesh(t, h[:3]...)
	pings(t, p.c1, "10.2.1.2", settle)
	tcp.asks(t, settle)
	acceptedBy(t, h[1], 3, 3, 1)
}

// Hosts that follow a list of passwords can switch to a new password in any order, and always have one in common.
func TestFollowedPasswords(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	h := l.Hosts
	launch(t, h[0], "--password", "old")
	launch(t, h[1], h[0].IP, "--password", "old")
	waitMesh(t, h...)
	old := acceptedBy(t, h[0], 2, 2)
	follow := func(h *lab.Host, more ...string) (waiting string) {
		t.Helper()
		args := append([]string{"-sf", "--unix-socket", filepath.Join(h.RunDir, "weave-api.sock"), "-d", "password=new"}, more...)
		return good(t, h.Run(t.Context(), nil, "", "curl", append(args, "http://weave/password/follow")...))
	}
	only := func(h *lab.Host) {
		t.Helper()
		eventually(t, soon, func() error {
			if waiting := follow(h, "-d", "only=true"); waiting != "" {
				return fmt.Errorf("host%d waits for %s", h.Index, waiting)
			}
			return nil
		})
	}
	follow(h[0])
	if waiting := follow(h[0], "-d", "only=true"); waiting == "" {
		t.Error("a password is retired that is another host's only one")
	}
	acceptedBy(t, h[0], 2, 1, 2)
	only(h[1])
	acceptedBy(t, h[0], 2, 2, 1)
	only(h[0])
	if now := acceptedBy(t, h[0], 2, 2); now[0] == old[0] {
		t.Errorf("the password is still %s", now)
	}
}

// launchRefused launches a daemon whose targets refuse its password. The launch must succeed and print the warning.
func launchRefused(t *testing.T, h *lab.Host, warning string, args ...string) {
	t.Helper()
	r := h.Weave(append([]string{"launch"}, args...)...)
	if r.RC != 0 || !instanceID.MatchString(r.Stdout) || !strings.Contains(r.Stderr, "WARNING: "+warning) || strings.Count(admitLine.ReplaceAllString(complaints(r), ""), "\n") != 1 {
		t.Errorf("want a daemon and the warning %q; on host%d: %v", warning, h.Index, r)
	}
}

// The command that was given a wrong password reports it. Adding the right password on either side takes effect at once:
//
//	host1 (one) ◄── host2 (two), host3 (none), host4 (three)
func TestWrongPassword(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 4})
	h := l.Hosts
	launch(t, h[0], "--password", "one ")
	refused(t, h[1], 1, "--password is empty", "launch", "--password", "", h[0].IP)
	launchRefused(t, h[1], h[0].IP+" does not accept this host's password", "--password", "two", h[0].IP)
	launchRefused(t, h[2], h[0].IP+" has a password and this host has none", h[0].IP)
	launchRefused(t, h[3], h[0].IP+" does not accept this host's password", "--password", "three", h[0].IP)
	if r := h[1].Weave("connect", h[0].IP); r.RC != 0 || !strings.Contains(r.Stderr, "does not accept this host's password") {
		t.Errorf("connect: %v", r)
	}

	run(t, h[1], "password", "add", "one") // trailing white space is ignored
	run(t, h[0], "password", "add", "three")
	for _, other := range []*lab.Host{h[1], h[3]} {
		eventually(t, soon, func() error {
			if n, text := established(other); n == 0 {
				return fmt.Errorf("host%d is not connected: %s", other.Index, text)
			}
			return nil
		})
	}
	r := h[0].Weave("password", "retire", "three")
	if r.RC != 0 || !strings.Contains(r.Stderr, "host4 accepts none of the passwords left here") {
		t.Errorf("retire: %v", r)
	}

	// --resume keeps the passwords that were added. A new --password replaces them, even after a crash of the host.
	run(t, h[1], "stop")
	eventually(t, soon, func() error { return gone(h[1]) })
	launch(t, h[1], "--resume")
	if text := run(t, h[1], "password", "list", "--json"); strings.Count(text, `"host2"`) != 2 {
		t.Errorf("after --resume host2 accepts %q", text)
	}
	must(t, h[1].KillAll())
	launchRefused(t, h[1], h[0].IP+" does not accept this host's password", "--password", "four", h[0].IP)
}

func gone(h *lab.Host) error {
	if pids := h.PIDs(); len(pids) > 0 {
		return fmt.Errorf("host%d still runs %v", h.Index, pids)
	}
	return nil
}

func TestPasswordRefusals(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	with, without := l.Hosts[0], l.Hosts[1]
	launch(t, with, "--password", "one")
	launch(t, without)
	if out := run(t, without, "password", "list"); out != "" {
		t.Errorf("without a password the list is %q", out)
	}
	if r := without.Weave("password", "add", "x"); r.RC != 0 || !strings.Contains(r.Stderr, "has a password now") {
		t.Errorf("the first password: %v", r)
	}
	acceptedBy(t, without, 1, 1)
	refused(t, with, 1, "accepted already", "password", "add", "one")
	refused(t, with, 1, "not among those accepted", "password", "retire", "two")
	refused(t, with, 1, "is the only one", "password", "retire", "one")
	refused(t, with, 1, "one line", "password", "add", "a\nb")
	refused(t, with, 1, "no such file", "password", "add", "--file", "/nowhere")
	for _, args := range [][]string{{}, {"add"}, {"change", "x"}, {"add", "a", "b"}, {"list", "x"}, {"add", "a", "--file", "b"}} {
		refused(t, with, 1, "Usage:", append([]string{"password"}, args...)...)
	}
	for i := range 7 {
		run(t, with, "password", "add", fmt.Sprint("more ", i))
	}
	refused(t, with, 1, "which is the limit", "password", "add", "yet another")
}
