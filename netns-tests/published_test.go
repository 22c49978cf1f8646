package netnstests

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A published port listens on the same addresses as with Podman's -p. It can be listed, changed and removed individually, by the same
// commands with and without root.
func TestPublishedPorts(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	h, outside := l.Hosts[0], l.Hosts[1]
	t.Run("user", func(t *testing.T) {
		u := user(t, h)
		a, _ := box(t, u, "--name", "web")
		b, _ := box(t, u, "--name", "other")
		publishedPorts(t, h, outside, u.Weave, a.NS, b.NS)
		userRun(t, u.Weave("stop"))
	})
	t.Run("root", func(t *testing.T) {
		launch(t, h)
		a, _ := attached(t, h, "--name", "web")
		b, _ := attached(t, h, "--name", "other")
		publishedPorts(t, h, outside, func(args ...string) lab.Result { return h.Weave(args...) }, a.NS, b.NS)
	})
}

// publishedPorts publishes ports of h for the containers web and other, and checks them.
func publishedPorts(t *testing.T, h, outside *lab.Host, weave func(args ...string) lab.Result, web, other *lab.NS) {
	greets(t, web, "0.0.0.0:80", "web.") // IPv4 only, like many programs
	greets(t, other, "0.0.0.0:80", "two.")
	address := strings.TrimSpace(userRun(t, weave("expose", "--publish", "8080:web:80")))
	everywhere := func(word string) {
		t.Helper()
		greeted(t, outside.NS, h.IP+":8080", word)
		greeted(t, h.NS, h.IP+":8080", word)
		greeted(t, h.NS, "127.0.0.1:8080", word)
	}
	everywhere("web.")
	listed := func(want ...string) {
		t.Helper()
		var got []string
		for line := range strings.Lines(userRun(t, weave("service", "list"))) {
			if f := strings.Fields(line); !strings.Contains(f[4], "[") { // IPv4
				got = append(got, strings.Join([]string{f[0], f[2], f[3], f[5]}, " "))
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("service list has %q, want %q", got, want)
		}
	}
	listed("export 8080 web:80 up")
	userRun(t, weave("expose", "--publish", "8080:other:80"))
	everywhere("two.")
	userRun(t, weave("service", "bind", "8080", "web:80"))
	everywhere("web.")

	taken := listens(t, h.NS, "0.0.0.0:8081")
	for _, verb := range [][]string{{"expose", "--publish", "8081:web:80"}, {"service", "export", "8081", "web:80"}} {
		if r := weave(verb...); r.RC != 1 || !strings.Contains(r.Stderr, "port 8081 is in use") {
			t.Errorf("a port of another program: %v", r)
		}
	}
	taken.Close()
	userRun(t, weave("expose", "--publish", "127.0.0.1:8081:other:80", "--import", "5432:127.0.0.1:5433"))
	greeted(t, h.NS, "127.0.0.1:8081", "two.")
	if _, c, err := greeting(outside.NS, h.IP+":8081"); err == nil {
		c.Close()
		t.Error("a port of 127.0.0.1 is open to others")
	}
	greets(t, h.NS, "127.0.0.1:5433", "host")
	greeted(t, web, address+":5432", "host")
	listed("export 8080 web:80 up", "export 127.0.0.1:8081 other:80 up", "import 5432 127.0.0.1:5433 up")

	if r := weave("hide", "--publish", "8080"); r.RC != 0 || r.Stdout != "" {
		t.Error(r)
	}
	if r := weave("hide", "--publish", "8080"); r.RC != 1 || !strings.Contains(r.Stderr, "there is no service 8080 here") {
		t.Error(r)
	}
	userRun(t, weave("hide", "--import", "5432:127.0.0.1:5433"))
	listed("export 127.0.0.1:8081 other:80 up")
	greeted(t, h.NS, "127.0.0.1:8081", "two.")
	userRun(t, weave("hide"))
	listed()
	if _, c, err := greeting(h.NS, "127.0.0.1:8081"); err == nil {
		c.Close()
		t.Error("a published port outlived the exposure")
	}
}

// A UDP client with a fixed source port reaches a service's target when it appears, and the new target after a change.
func TestPublishedUDPFollowsItsTarget(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	h, outside := l.Hosts[0], l.Hosts[1]
	follows := func(t *testing.T, weave func(...string) lab.Result, attach func(name string) *lab.NS) {
		defer weave("stop")
		userRun(t, weave("expose"))
		userRun(t, weave("service", "export", "5000/udp", "first:5001"))
		far, err := outside.DialUDP(h.IP + ":5000")
		must(t, err)
		defer far.Close()
		near, err := h.DialUDP("127.0.0.1:5000")
		must(t, err)
		defer near.Close()
		for _, name := range []string{"first", "second"} {
			_, _ = far.Write([]byte("early"))
			in, err := attach(name).Listen("0.0.0.0:5001")
			must(t, err)
			defer in.Close()
			userRun(t, weave("service", "bind", "5000/udp", name+":5001"))
			for text, c := range map[string]net.Conn{"far": far, "near": near} {
				eventually(t, soon, func() error {
					_, _ = c.Write([]byte(text)) // may report an earlier refusal
					_, err := in.Expect(text, 100*time.Millisecond)
					return err
				})
			}
		}
	}
	t.Run("user", func(t *testing.T) {
		u := user(t, h)
		follows(t, u.Weave, func(name string) *lab.NS { b, _ := box(t, u, "--name", name); return b.NS })
	})
	t.Run("root", func(t *testing.T) {
		launch(t, h)
		follows(t, h.Weave, func(name string) *lab.NS { c, _ := attached(t, h, "--name", name); return c.NS })
	})
}

// A target's addresses in subnets that the host is not in are left out.
func TestServiceTargetInTwoSubnets(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	run(t, h, "expose", "10.2.2.9/24")
	greets(t, namedNS(t, "w"), "0.0.0.0:80", "web.")
	run(t, h, "attach", "10.2.1.1/24", "10.2.2.1/24", "w")
	run(t, h, "service", "export", "8080", "w:80")
	prints(t, `^export tcp 8080 w:80 10.2.2.1:80 up$`, h.Weave, "service", "list")
	greeted(t, h.NS, h.IP+":8080", "web.")
}
