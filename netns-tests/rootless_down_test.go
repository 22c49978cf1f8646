package netnstests

import (
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// While a user's daemon is down, nothing for the network leaves by a program's default route, and its connections continue afterwards.
//
//	program ── host1 ══ host2 ── c2
func TestRootlessDownLeaksNothing(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "ip")
	const secret = "for the network only"
	l := newLab(t, lab.Config{Hosts: 2})
	launch(t, l.Hosts[1])
	c2 := container(t, l.Hosts[1], "10.2.1.2/24", "fd00:2::2/64")
	o := userOf(t, l.Hosts[0])
	o.launch("--no-restart", l.Hosts[1].IP+":6783")
	system(t, o.host.NS, "ip", "route", "add", "default", "via", l.Hosts[1].IP)
	system(t, o.host.NS, "ip", "route", "add", "default", "via", l.Hosts[1].IP6)
	program := o.idle("weave run --addr 10.2.1.1/24 --addr fd00:2::1/64 --")
	reaches(t, program.NS, "10.2.1.2")
	tcp := hold(t, program.NS, c2.NS, "10.2.1.2:7")
	echo, err := l.Hosts[1].EchoUDP(l.Hosts[1].IP + ":7")
	must(t, err)
	defer echo.Close()

	crash := func() {
		for _, pid := range o.user.Daemons() {
			if lab.Listening(pid, int(netip.MustParseAddrPort(o.user.Address()).Port())) { // not `weave run`
				must(t, kill(pid))
			}
		}
	}
	for _, end := range []func(){func() { o.does("weave stop") }, crash} {
		tcp.asks(t, settle)
		end()
		o.until("! weave status")
		lan, err := o.host.Sniff("eth0", secret)
		must(t, err)
		_, err = tcp.Write([]byte(secret))
		must(t, err)
		for _, to := range []string{"10.2.1.2:7", "[fd00:2::2]:7", "239.1.1.1:7", "169.254.64.1:7"} {
			_ = program.AskUDP(to, []byte(secret), 50*time.Millisecond) // nobody answers
		}
		must(t, program.AskUDP(l.Hosts[1].IP+":7", []byte("the way out"), soon))
		if seen := lan.Stop(); seen.Marked > 0 {
			t.Fatalf("%d packets left in clear, such as %x", seen.Marked, seen.Sample)
		}
		o.launch("--no-restart", l.Hosts[1].IP+":6783")
		must(t, tcp.SetDeadline(time.Now().Add(settle)))
		got := make([]byte, len(secret))
		if n, err := tcp.Read(got); err != nil || string(got[:n]) != secret {
			t.Fatalf("the connection answers %q: %v", got[:n], err)
		}
	}
}

// A reset removes the interfaces of a user's containers in all networks, with or without a daemon.
func TestRootlessResetRemovesInterfaces(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	for i, commands := range [][]string{{"reset"}, {"stop", "reset --force"}} {
		u := user(t, l.Hosts[i])
		b, _ := box(t, u, "10.2.1.1/24")
		plug(t, u.RunDir(), "POST", strconv.Itoa(b.PID), 7, "10.3.1.1/24")
		for _, c := range commands {
			if links := userRun(t, b.RunInside("ip", "-o", "link")); strings.Count(links, "ethwe") != 2 {
				t.Errorf("before %s:\n%s", c, links)
			}
			userRun(t, u.Weave(strings.Fields(c)...))
		}
		if links := userRun(t, b.RunInside("ip", "-o", "link")); strings.Contains(links, "ethwe") {
			t.Errorf("after %s:\n%s", commands, links)
		}
	}
}
