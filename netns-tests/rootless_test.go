package netnstests

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// newUser adds an ordinary user to a host, or skips the test if the lab has none.
func newUser(t *testing.T, h *lab.Host) *lab.User {
	t.Helper()
	u, err := h.NewUser()
	if errors.Is(err, lab.ErrNoUsers) {
		skip.Because(t, err)
	}
	must(t, err)
	return u
}

// user creates an ordinary user on a host and launches that user's daemon.
func user(t *testing.T, h *lab.Host, args ...string) *lab.User {
	t.Helper()
	u := newUser(t, h)
	t.Cleanup(func() {
		if t.Failed() {
			text := u.Log()
			t.Logf("end of the log of user %d on host%d:\n%s", u.UID, h.Index, text[max(0, len(text)-4000):])
		}
	})
	userRun(t, u.Launch(args...))
	return u
}

// userRun returns the output of a command that must succeed.
func userRun(t *testing.T, r lab.Result) string {
	t.Helper()
	if r.RC != 0 || r.Err != nil || r.Held {
		t.Fatal(r)
	}
	return r.Stdout
}

// box creates a rootless container and attaches it.
func box(t *testing.T, u *lab.User, addrs ...string) (*lab.Box, string) {
	t.Helper()
	b, err := u.NewBox()
	must(t, err)
	out := userRun(t, u.Weave(append(append([]string{"attach"}, addrs...), strconv.Itoa(b.PID))...))
	return b, strings.TrimSpace(out)
}

// boxPings waits until a box reaches an address.
func boxPings(t *testing.T, b *lab.Box, addr string) {
	t.Helper()
	pingsFrom(t, b.NS, addr, settle)
}

// capabilities returns the effective capabilities of a process, in hexadecimal.
func capabilities(t *testing.T, pid int) string {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	must(t, err)
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, "CapEff:"); ok {
			return strings.TrimSpace(value)
		}
	}
	return "?"
}

// Two ordinary users on two hosts and root on a third, in one network: containers reach each other, and no process of a
// user's daemon has any capability.
func TestUsersAndRootInOneNetwork(t *testing.T) {
	area.In(t, area.Hosts, area.Race, area.User)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3})
	one := user(t, l.Hosts[0])
	two := user(t, l.Hosts[1], one.Address())
	for _, pid := range append(one.Daemons(), two.Daemons()...) {
		if got := capabilities(t, pid); got != "0000000000000000" {
			t.Errorf("process %d has the capabilities %s", pid, got)
		}
	}
	launch(t, l.Hosts[2], one.Address())
	waitConnected(t, l.Hosts[2], 2)
	a, addrA := box(t, one)
	b, addrB := box(t, one)
	c, addrC := box(t, two)
	root := container(t, l.Hosts[2], "net:default")
	rootAddr := strings.TrimSpace(run(t, l.Hosts[2], "attach", root.Name))
	boxPings(t, a, addrB)
	boxPings(t, a, addrC)
	boxPings(t, c, rootAddr)
	boxPings(t, b, rootAddr)
	pings(t, root, addrA, settle)
	pings(t, root, addrC, settle)
	// Bulk data: super-frames from TAP to TAP, and across hosts.
	for _, to := range []struct {
		box  *lab.Box
		addr string
	}{{b, addrB}, {c, addrC}} {
		if _, err := lab.Transfer(a.NS, to.box.NS, to.addr+":5001", 64<<20, time.Minute); err != nil {
			t.Error(err)
		}
	}
}

// A user's container gets the sysctls that root's does. Without them it would solicit routers, and obey a neighbour's advertisement.
func TestRootlessInterfaceIsTuned(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	b, _ := box(t, user(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0]))
	for key, want := range map[string]string{"ipv6/conf/ethwe/accept_ra": "0", "ipv4/neigh/ethwe/base_reachable_time_ms": "5000"} {
		if got := strings.TrimSpace(userRun(t, b.RunInside("cat", "/proc/sys/net/"+key))); got != want {
			t.Errorf("%s is %s, want %s", key, got, want)
		}
	}
}

// A rootless daemon takes over its containers' interfaces and addresses after a stop or a kill, and they reach each other again.
func TestRootlessRelaunch(t *testing.T) {
	area.In(t, area.Hosts, area.User)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 1})
	u := user(t, l.Hosts[0])
	a, addrA := box(t, u, "10.2.1.1/24")
	b, _ := box(t, u, "10.2.1.2/24")
	boxPings(t, b, addrA)
	before := userRun(t, u.Weave("ps"))
	userRun(t, u.Weave("stop"))
	userRun(t, u.Launch())
	if after := userRun(t, u.Weave("ps")); after != before {
		t.Errorf("before\n%safter\n%s", before, after)
	}
	boxPings(t, b, addrA)
	for _, pid := range u.Daemons() {
		must(t, kill(pid))
	}
	eventually(t, settle, func() error {
		if r := u.Launch(); r.RC != 0 && r.RC != 3 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	boxPings(t, b, addrA)
	// A container that exits is forgotten, and detaching removes the interface.
	must(t, b.Close())
	eventually(t, settle, func() error {
		if got := userRun(t, u.Weave("ps")); strings.Count(got, "\n") != 1 {
			return fmt.Errorf("still attached:\n%s", got)
		}
		return nil
	})
	userRun(t, u.Weave("detach", "10.2.1.1/24", strconv.Itoa(a.PID)))
	if r := a.RunInside("ip", "link", "show", "ethwe"); r.RC == 0 {
		t.Errorf("an interface outlived its last address: %v", r)
	}
	userRun(t, u.Weave("stop"))
	userRun(t, u.Weave("reset", "--force")) // without a daemon and without privileges
	if left, err := filepath.Glob(u.StateDir() + "/*"); err != nil || len(left) > 0 {
		t.Errorf("reset left %v, %v", left, err)
	}
}

// If users may not open /dev/net/tun, launch says so and how to fix it.
func TestUsersWithoutTUN(t *testing.T) { // serial: it mounts over /dev/net
	area.In(t, area.Hosts)
	if lab.Ordinary() {
		skip.Because(t, "it takes root to close a device")
	}
	l := newLab(t, lab.Config{Hosts: 1})
	u, err := l.Hosts[0].NewUser()
	must(t, err)
	reopen, err := lab.CloseTUN()
	must(t, err)
	r := u.Launch()
	must(t, reopen())
	if r.RC != 1 || !strings.Contains(r.Stderr, "chmod 0666 /dev/net/tun") {
		t.Error(r)
	}
	userRun(t, u.Launch())
}

// Users of one machine cannot access each other's containers, sockets or state. Each refusal gives a reason.
func TestUsersAreKeptApart(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 1})
	if lab.Ordinary() {
		skip.Because(t, "it takes root to be two users")
	}
	one := user(t, l.Hosts[0])
	two := user(t, l.Hosts[0])
	b, _ := box(t, one, "10.2.1.1/24")
	if r := two.Weave("attach", "10.2.1.2/24", strconv.Itoa(b.PID)); r.RC == 0 || !strings.Contains(r.Stderr, "denied") {
		t.Errorf("another user's container: %v", r)
	}
	stranger := *two
	stranger.Home = one.Home
	if r := stranger.Weave("ps"); r.RC == 0 {
		t.Errorf("another user's socket: %v", r)
	}
	if r := two.Run("cat", one.StateDir()+"/weave.db"); r.RC == 0 {
		t.Error("another user's state can be read")
	}
	if r := one.Weave("attach", "10.2.1.3/24", "1"); r.RC != 1 || r.Stderr == "" {
		t.Errorf("process 1: %v", r)
	}
	if r := one.Weave("attach", "10.2.1.3/24", "987654321"); r.RC != 1 || !strings.Contains(r.Stderr, "does not exist") {
		t.Errorf("no process: %v", r)
	}
	if r := one.Weave("attach", "10.2.1.3/24", "nobody"); r.RC != 1 || !strings.Contains(r.Stderr, "pid") {
		t.Errorf("a name: %v", r)
	}
	if r := one.Launch(); r.RC != 3 {
		t.Errorf("a second launch: %v", r)
	}
}

// After a crash, a user's daemon restores the traffic and names of containers that share a user namespace, although one has gone. Their DNS
// queries by TCP then start no process.
func TestRootlessSiblings(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	u := user(t, h)
	first, err := u.NewBox()
	must(t, err)
	boxes := make([]*lab.Box, 8) // more than there are children at once
	for i := range boxes {
		boxes[i], err = first.Sibling()
		must(t, err)
		userRun(t, u.Weave("attach", "--name", fmt.Sprint("c", i), fmt.Sprintf("10.2.1.%d/24", i+1), strconv.Itoa(boxes[i].PID)))
	}
	must(t, h.KillAll(), boxes[7].Close())
	userRun(t, boxes[6].RunInside("ip", "address", "flush", "dev", "ethwe"))
	userRun(t, u.Launch())
	const own = "127.0.0.53"
	for i, b := range boxes[:7] {
		boxPings(t, b, fmt.Sprint("10.2.1.", 1+(i+1)%7))
		if m, err := query(b.NS, "udp", own, "c0.weave.local.", mdns.TypeA); err != nil || !slices.Equal(addresses(m), []string{"10.2.1.1"}) {
			t.Errorf("container %d resolves %v, %v", i, m, err)
		}
	}

	serveCode(t, boxes[0].NS, own, mdns.RcodeNotAuth)
	daemons := u.Daemons()
	eventually(t, settle, func() error { // the first queries, and a few later ones, do start a process
		before := childFaults(daemons)
		for range 4 {
			if m, err := query(boxes[0].NS, "tcp", own, "example.com.", mdns.TypeA); err != nil || m.Rcode != mdns.RcodeNotAuth {
				return fmt.Errorf("a query by TCP: %v, %w", m, err)
			}
		}
		if childFaults(daemons) != before {
			return errors.New("queries by TCP start processes")
		}
		return nil
	})
}

// childFaults returns the page faults of the ended children of some processes, as text. Each further child changes it.
func childFaults(pids []int) (all string) {
	const cminflt = 8 // its index behind the name, see proc_pid_stat(5)
	for _, pid := range pids {
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)) // a helper may have ended
		if _, rest, ok := strings.Cut(string(stat), ") "); ok {
			all += strings.Fields(rest)[cminflt] + " "
		}
	}
	return all
}
