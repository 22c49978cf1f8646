package netnstests

import (
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// One known address is enough:
//
//	host2 ──► host1 ◄── host3       their targets
//	host1 ═ host2 ═ host3 ═ host1   the resulting connections
func TestOneAddressMakesAFullMesh(t *testing.T) {
	area.In(t, area.Hosts, area.Race)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 3})
	for _, h := range l.Hosts {
		matches(t, h, nil, `(?s)    Connections: 2 \(2 established\)\n          Peers: 3 \(with 6 established connections\)\n`)
	}
}

// connect adds a target, forget stops dialling it, and --replace replaces all targets:
//
//	host1   host2   host3      no targets, no discovery
func TestConnectForgetReplace(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3})
	h := l.Hosts
	for _, x := range h {
		launch(t, x, "--no-discovery")
	}
	targets := func(want string) {
		t.Helper()
		if got := strings.Join(strings.Fields(run(t, h[0], "status", "targets")), " "); got != want {
			t.Errorf("targets %q, want %q", got, want)
		}
	}
	silent := func(args ...string) {
		t.Helper()
		if out := run(t, h[0], args...); out != "" {
			t.Errorf("weave %v printed %q", args, out)
		}
	}
	silent("connect", h[1].IP)
	waitConnected(t, h[0], 1)
	targets(h[1].IP)
	warns := func(want string, args ...string) {
		t.Helper()
		if out := warned(t, h[0], want, args...); out != "" {
			t.Errorf("weave %v printed %q", args, out)
		}
	}
	warns("10.99.0.99 is neither a target nor a known peer", "forget", h[1].IP, "10.99.0.99")
	targets("")
	if n, text := established(h[0]); n != 1 {
		t.Errorf("forget ended a connection: %s", text)
	}
	silent("connect", h[1].IP)
	silent("connect", "--replace", h[2].IP)
	targets(h[2].IP)
	eventually(t, settle, func() error {
		if r := h[0].Weave("status", "connections"); !regexp.MustCompile(`-> 10\.99\.0\.3:6783 +established`).MatchString(r.Stdout) {
			return fmt.Errorf("not connected to host3: %v", r)
		}
		return nil
	})
	warns("--replace has removed these targets: "+h[2].IP, "connect", "--replace")
	targets("")
	warns("this host has no open invitation", "invite", "--cancel")
}

// Targets that cannot be resolved or parsed are refused. The other targets of the same command are still added.
//
//	host1 ──► host2, nonsense
func TestBadPeerNames(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	h := l.Hosts
	launch(t, h[0])
	launch(t, h[1])
	refused(t, h[0], 1, "no-such-host.invalid", "connect", "no-such-host.invalid", h[1].IP)
	waitConnected(t, h[0], 1)
	refused(t, h[0], 1, `invalid peer name "a:b:c", should be host[:port]`, "connect", "a:b:c")
}

// A host without the password can neither join nor disturb the network:
//
//	host1 ═══ host2        password "right"
//	  ▲
//	host3                  another password, or none
func TestStrangersStayOutside(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	for what, c := range map[string]struct {
		password []string
		text     string // expected on one of the two sides
	}{
		"wrong password": {[]string{"--password", "wrong"}, ``},
		"no password": {nil, `password specified, but peer requested an unencrypted connection|` +
			`no password specificed, but peer requested an encrypted connection`},
	} {
		t.Run(what, func(t *testing.T) {
			l := newLab(t, lab.Config{Hosts: 3})
			h := l.Hosts
			launch(t, h[0], "--password", "right")
			launch(t, h[1], "--password", "right", h[0].IP)
			waitMesh(t, h[0], h[1])
			launchRefused(t, h[2], h[0].IP, append(c.password, h[0].IP)...)
			// The stranger must learn why, also in `status connections`.
			matches(t, h[2], []string{"connections"}, `(?m)^-> 10\.99\.0\.1:6783 +(failed|retrying) +\S.*retry: `)
			eventually(t, soon, func() error {
				seen := h[2].Weave("status", "connections").Stdout + h[2].Log() + h[0].Log()
				if !regexp.MustCompile(c.text).MatchString(seen) {
					return fmt.Errorf("%q is nowhere in:\n%s", c.text, seen)
				}
				return nil
			})
			if err := lab.Steadily(time.Second, func() error {
				if n, text := established(h[2]); n != 0 {
					return fmt.Errorf("the stranger is in: %s", text)
				}
				return nil
			}); err != nil {
				t.Error(err)
			}
			waitMesh(t, h[0], h[1])
		})
	}
}

// The same full list may be given to every host:
//
//	host1 ──► host1, host2      host2 ──► host1, host2
func TestOwnAddressAmongThePeers(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	for _, h := range l.Hosts {
		launch(t, h, l.Hosts[0].IP, l.Hosts[1].IP)
	}
	waitMesh(t, l.Hosts...)
	for _, h := range l.Hosts {
		matches(t, h, []string{"connections"},
			`(?m)^-> `+regexp.QuoteMeta(fmt.Sprintf("%-21s", h.IP+":6783"))+` failed      cannot connect to ourself, retry: never *$`)
		if out := run(t, h, "status"); strings.Contains(out, "ourself") {
			t.Errorf("its own address is a problem:\n%s", out)
		}
	}
}

// Two hosts with the same peer name never connect, and a third host is unaffected:
//
//	host1 (::1) ──X── host2 (::1)
//	      ╚═══ host3
func TestNameCollision(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3})
	h := l.Hosts
	launch(t, h[0], "--name", "::1")
	launch(t, h[2], h[0].IP)
	waitMesh(t, h[0], h[2])
	launch(t, h[1], "--name", "::1", h[0].IP)
	const one = "00:00:00:00:00:01"
	matches(t, h[1], []string{"connections"}, `local "`+one+`\(host2\)" and remote "`+one+`\(host1\)" peer names collision`)
	if n, text := established(h[1]); n != 0 {
		t.Errorf("host2 is in: %s", text)
	}
	waitMesh(t, h[0], h[2])
}

// A peer's key and name are generated once and then kept:
//
//	host1, launched three times
func TestNameSurvives(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	first := name(t, h)
	if !regexp.MustCompile(`^` + mac + `$`).MatchString(first) {
		t.Fatalf("name %q", first)
	}
	run(t, h, "stop")
	launch(t, h)
	if again := name(t, h); again != first {
		t.Errorf("after stop and launch: %s, before: %s", again, first)
	}
	must(t, h.KillAll())
	launch(t, h)
	if again := name(t, h); again != first {
		t.Errorf("after kill -9 and launch: %s, before: %s", again, first)
	}
}

// Without discovery, hosts connect only to their targets, and the host in the middle relays:
//
//	c1 ── host1 ═══ host3 ═══ host2 ── c2
func TestNoDiscovery(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3})
	h := l.Hosts
	launch(t, h[2], "--no-discovery")
	for _, x := range h[:2] {
		launch(t, x, "--no-discovery", h[2].IP)
	}
	waitConnected(t, h[2], 2)
	joinPair(t, l)
	for _, x := range h[:2] {
		if n, text := established(x); n != 1 {
			t.Errorf("host%d: %s", x.Index, text)
		}
	}
	matches(t, h[0], nil, `PeerDiscovery: disabled\n`)
}

// Without discovery, hosts that are not connected send each other nothing, not even probes.
//
//	c1 ── host1 ═══ host3 ═══ host2 ── c2
func TestNoDiscoveryIsSilent(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3})
	h := l.Hosts
	addresses := func(from, to *lab.Host) string { // source and destination, as they appear in an IPv4 header
		a, b := netip.MustParseAddr(from.IP).As4(), netip.MustParseAddr(to.IP).As4()
		return string(a[:]) + string(b[:])
	}
	var watched []*lab.Sniffer
	for i, x := range h[:2] {
		s, err := x.Sniff("", addresses(x, h[1-i]))
		must(t, err)
		watched = append(watched, s)
	}
	launch(t, h[2], "--no-discovery")
	for _, x := range h[:2] {
		launch(t, x, "--no-discovery", h[2].IP)
	}
	waitConnected(t, h[2], 2)
	p := joinPair(t, l)
	must(t, lab.Steadily(3*time.Second, func() error { _, err := p.c1.Ping("10.2.1.2", 56, time.Second); return err }))
	for i, s := range watched {
		if seen := s.Stop(); seen.Marked > 0 || seen.Frames == 0 {
			t.Errorf("host%d sent %d packets to the other, of %d seen, such as %x", i+1, seen.Marked, seen.Frames, seen.Sample)
		}
	}
}

// --conn-limit is enforced. A host that is refused is still reachable through other hosts:
//
//	host1 ═══ host2 ═══ host3     host1: one connection at most
func TestConnLimit(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3})
	h := l.Hosts
	launch(t, h[0], "--conn-limit", "1")
	launch(t, h[1], h[0].IP)
	waitMesh(t, h[:2]...)
	launch(t, h[2], h[0].IP, h[1].IP)
	waitConnected(t, h[1], 2)
	shows(t, h[2], settle, "Connection limit reached (1)")
	c1, _ := container(t, h[0], "10.2.1.1/24"), container(t, h[2], "10.2.1.3/24")
	pings(t, c1, "10.2.1.3", settle)
	waitConnected(t, h[0], 1)
}

// Targets added by connect are restored by launch --resume, and only then:
//
//	host1   host2
func TestResume(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	h := l.Hosts
	launch(t, h[0])
	launch(t, h[1], "--no-discovery")
	run(t, h[1], "connect", h[0].IP)
	waitConnected(t, h[1], 1)
	run(t, h[1], "stop")
	refused(t, h[1], 1, "You must not specify an initial peer list in conjunction with --resume", "launch", "--resume", h[0].IP)
	launch(t, h[1], "--no-discovery", "--resume")
	waitConnected(t, h[1], 1)
	if got := run(t, h[1], "status", "targets"); got != h[0].IP+"\n" {
		t.Errorf("targets %q", got)
	}
	run(t, h[1], "stop")
	launch(t, h[1], "--no-discovery")
	if got := run(t, h[1], "status", "targets"); got != "" {
		t.Errorf("targets %q without --resume", got)
	}
}
