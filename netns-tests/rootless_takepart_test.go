package netnstests

import (
	"fmt"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A rootless host gets an address on the network only when it needs one. A request for a remote container either succeeds or fails at once
// with the reason.
func TestRootlessTakesPart(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	one := user(t, l.Hosts[0])
	two := user(t, l.Hosts[1], one.Address())
	box(t, one, "10.7.1.1/24")
	far, addr := box(t, two, "--name", "far")
	apart, _ := box(t, two, "10.7.2.1/24")
	echo, err := far.EchoTCP(addr + ":80")
	must(t, err)
	defer echo.Close()
	says := func(want string, verb ...string) {
		t.Helper()
		if r := one.Weave(verb...); r.RC != 1 || !strings.Contains(r.Stderr, want) || r.Took > soon {
			t.Error(r)
		}
	}
	if got := userRun(t, one.Weave("ping", "-c", "1", "10.7.1.1")); !strings.HasPrefix(got, "10.7.1.1 ") {
		t.Errorf("a container of this host: %q", got)
	}
	if got := userRun(t, one.Weave("ps")); strings.Contains(got, "weave:expose") {
		t.Errorf("exposed without need:\n%s", got)
	}
	eventually(t, settle, func() error {
		if r := one.Weave("dial", "far", "80"); r.RC != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	if got := userRun(t, one.Weave("ps")); !strings.HasPrefix(got, "weave:expose ") {
		t.Errorf("ps prints\n%s", got)
	}
	if got := userRun(t, one.Run("sh", "-c", "printf hello | "+one.Bin()+" nc far 80")); got != "hello" {
		t.Errorf("nc printed %q", got)
	}
	if got := userRun(t, one.Weave("ping", "-c", "1", "10.7.1.1")); !strings.HasPrefix(got, "10.7.1.1 ") {
		t.Errorf("a container of this host, in another subnet: %q", got)
	}
	says("10.7.2.1 is in no subnet that this host is in: 'weave expose", "ping", "10.7.2.1")
	userRun(t, one.Weave("expose", "10.7.2.9/24"))
	boxPings(t, apart, "10.7.2.9")
	userRun(t, one.Weave("ping", "-c", "1", "10.7.2.1"))
	userRun(t, one.Weave("hide"))
	userRun(t, one.Weave("hide", "10.7.2.9/24"))
	userRun(t, one.Weave("proxy", "127.0.0.1:1081"))
	if got := connectThrough(t, l.Hosts[0], "127.0.0.1:1081", "far:80"); !strings.Contains(got, " 200 ") {
		t.Errorf("CONNECT was answered %q", got)
	}
}

// If the peers have not yet agreed on addresses, ping fails and says so.
func TestRootlessTakesPartLater(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 1})
	one := user(t, l.Hosts[0], "10.99.0.77", "10.99.0.78")
	if r := one.Weave("ping", "-c", "1", "10.32.0.1"); r.RC != 1 || !strings.Contains(r.Stderr, "the peers have to agree first") {
		t.Error(r)
	}
}
