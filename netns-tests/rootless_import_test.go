package netnstests

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A user's exposed address leads to no server on the host. expose and trace each print a command that changes this.
func TestRootlessAdvisesImport(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	u := user(t, h)
	b, _ := box(t, u)
	listens(t, h.NS, "127.0.0.1:8000")
	listens(t, h.NS, ":9000")
	echo, err := h.EchoUDP("127.0.0.1:9000")
	must(t, err)
	defer echo.Close()
	follow := func(advice string) {
		t.Helper()
		command := regexp.MustCompile(`'weave (service import [^']*)'`).FindStringSubmatch(advice)
		if command == nil {
			t.Fatalf("no import in:\n%s", advice)
		}
		if r := u.Weave(strings.Fields(command[1])...); r.RC != 0 || r.Stderr != "" {
			t.Fatal(r)
		}
	}

	exposed := u.Weave("expose")
	addr := strings.TrimSuffix(userRun(t, exposed), "\n")
	boxPings(t, b, addr)
	trace := func(port string) lab.Result { return u.Weave("trace", strconv.Itoa(b.PID), addr, port) }
	follow(exposed.Stderr)
	userRun(t, trace("8000"))
	for _, port := range []string{"9000", "9000/udp"} {
		r := trace(port)
		if r.RC != 2 || !strings.Contains(r.Stdout, "[not-listening]") || strings.Contains(r.Stdout, "make it listen") {
			t.Error(r)
		}
		follow(r.Stdout)
	}
	userRun(t, trace("9000"))
	eventually(t, settle, func() error { return b.AskUDP(addr+":9000", []byte("hello"), time.Second) })
}
