package netnstests

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// namesGrace is how long the names of a host stay after it has gone.
const namesGrace = 20 * time.Second

// reaches checks for a while that c1 gets every answer from c2.
func (p pair) reaches(t *testing.T, span time.Duration, when string) {
	t.Helper()
	if err := lab.Steadily(span, func() error { _, err := p.c1.Ping("10.2.1.2", 1000, soon); return err }); err != nil {
		t.Fatalf("%s: %v", when, err)
	}
}

// The kernel path stays while one daemon or both are stalled, and when they continue. Commands say what is wrong, and outside names resolve:
//
//	c1 ── host1 ═══ host2 (stalled) ── c2
func TestStalledDaemon(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	p := newPair(t, lab.Config{})
	one, two := p.Hosts[0], p.Hosts[1]
	onFast(t, one, two)
	const own, theirs = "127.0.0.53", mdns.RcodeNotAuth
	web, err := two.NewContainer()
	must(t, err)
	run(t, two, "attach", "--name", "web", "10.2.1.3/24", fmt.Sprint(web.PID)) // weave gets the queries of a process's namespace
	serveCode(t, web.NS, own, theirs)
	answers := func(name string, rcode int) {
		t.Helper()
		eventually(t, settle, func() error {
			if m, err := query(web.NS, "udp", own, name, mdns.TypeA); err != nil || m.Rcode != rcode {
				return fmt.Errorf("%s: %v, %v; want the code %d", name, m, err, rcode)
			}
			return nil
		})
	}
	answers("web.", 0)

	resumeTwo, err := two.Stall()
	must(t, err)
	defer resumeTwo()
	p.reaches(t, 4*time.Second, "during the stall")
	answers("example.com.", theirs)
	refused(t, two, 1, "kill -CONT", "status")
	eventually(t, settle, func() error {
		if out := run(t, one, "status", "connections"); !strings.Contains(out, " fastdp ") || !strings.Contains(out, "its daemon does not answer") {
			return fmt.Errorf("host1 shows %s", out)
		}
		return nil
	})

	resumeOne, err := one.Stall()
	must(t, err)
	defer resumeOne()
	resumeTwo()
	p.reaches(t, 4*time.Second, "during the stall of the other end")
	resumeOne()
	p.reaches(t, 4*time.Second, "after the stalls")
	answers("web.", 0)
	onFast(t, one, two)
	stayed(t, one, two)

	resumeTwo, err = two.Stall()
	must(t, err)
	defer resumeTwo()
	run(t, two, "stop")
}

// Without a kernel path, the containers of a stalled daemon are unreachable, and their replicas take over:
//
//	c1, web ── host1 ═══ host2 (stalled) ── web
func TestStalledReplicaFailsOver(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	h := mesh(t, lab.Config{Hosts: 2}, "--no-fastdp").Hosts
	c1 := named(t, h[0], "10.2.1.1/24", "--name", "web")
	named(t, h[1], "10.2.1.2/24", "--name", "web")
	resolves(t, c1, "web.weave.local.", "10.2.1.1", "10.2.1.2")
	resume, err := h[1].Stall()
	must(t, err)
	defer resume()
	began := time.Now()
	eventually(t, 25*time.Second, func() error { // sooner than the connection times out
		if out := run(t, h[0], "status", "dns", "--json"); !strings.Contains(out, `"away"`) {
			return fmt.Errorf("host1 has %s", out)
		}
		return nil
	})
	t.Logf("away after %v", time.Since(began).Round(100*time.Millisecond))
	resolves(t, c1, "web.weave.local.", "10.2.1.1")
	resume()
	resolves(t, c1, "web.weave.local.", "10.2.1.1", "10.2.1.2")
}

// Trusted hosts keep their clear path over a restart, but not once one of them has withdrawn its trust:
//
//	host1 ═══ host2 (restarts) ═══ host3
func TestFastdpTrustOverRestart(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	trust := []string{"--password", "word", "--trusted-subnets", "10.99.0.0/24,fd99::/64"}
	h := mesh(t, lab.Config{Hosts: 3}, trust...).Hosts
	onFast(t, h...)
	run(t, h[1], "stop")
	launch(t, h[1], append(trust, h[0].IP)...)
	onFast(t, h...)
	stayed(t, h...)
	run(t, h[1], "stop")
	launch(t, h[1], "--password", "word", h[0].IP)
	eventually(t, settle, func() error {
		if !strings.Contains(h[0].Log(), leftPath) {
			return errors.New("host1 keeps the clear path")
		}
		return nil
	})
}

const leftPath = "off the kernel path"

// stayed fails the test if one of the hosts has ever left the kernel path.
func stayed(t *testing.T, hosts ...*lab.Host) {
	t.Helper()
	for _, h := range hosts {
		if strings.Contains(h.Log(), leftPath) {
			t.Errorf("host%d has left the kernel path", h.Index)
		}
	}
}

// The names of a host without a daemon stay while its kernel answers, and go when it dies:
//
//	c1 ── host1 ═══ host2 (stopped) ── web
func TestNamesOfStoppedDaemon(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 2})
	onFast(t, l.Hosts...)
	c1 := container(t, l.Hosts[0], "10.2.1.1/24")
	named(t, l.Hosts[1], "10.2.1.2/24", "--name", "web")
	resolves(t, c1, "web.weave.local.", "10.2.1.2")
	server := nameServer(t, l.Hosts[0])
	known := func() error {
		if m, err := query(c1.NS, "udp", server, "web.weave.local.", mdns.TypeA); err == nil && !slices.Equal(addresses(m), []string{"10.2.1.2"}) {
			return fmt.Errorf("web is %v", m)
		}
		return nil
	}
	run(t, l.Hosts[1], "stop")
	must(t, lab.Steadily(namesGrace+2*time.Second, known))
	shows(t, l.Hosts[0], soon, "no connection", "(host2) kernel", "its daemon does not answer")
	must(t, l.Hosts[1].Cut(true))
	eventually(t, settle, func() error {
		if known() == nil {
			return errors.New("web is still known")
		}
		return nil
	})
}
