package netnstests

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// linkLocal returns the IPv6 link-local address of an interface.
func linkLocal(t *testing.T, n *lab.NS, dev string) string {
	t.Helper()
	fields := strings.Fields(system(t, n, "ip", "-o", "-6", "address", "show", "dev", dev, "scope", "link"))
	for i, f := range fields {
		if f == "inet6" {
			return netip.MustParsePrefix(fields[i+1]).Addr().String()
		}
	}
	skip.Because(t, "no IPv6 here")
	return ""
}

// closed checks that a connection to addr times out, without even a refusal.
func closed(t *testing.T, from *lab.NS, addr string) {
	t.Helper()
	c, err := from.Dial(addr, 300*time.Millisecond)
	if err == nil {
		c.Close()
	}
	if e, silent := err.(net.Error); !silent || !e.Timeout() { //nolint:errorlint // a dial's error is not wrapped
		t.Errorf("%s at %s: %v, should get no answer", from.Name, addr, err)
	}
}

func open(t *testing.T, from *lab.NS, addr string) {
	t.Helper()
	eventually(t, settle, func() error {
		c, err := from.Dial(addr, time.Second)
		if err != nil {
			return fmt.Errorf("from %s: %w", from.Name, err)
		}
		return c.Close()
	})
}

// Until a host is exposed, containers reach only its name server. This holds for every address of the bridge, also with loose reverse-path
// filtering or forwarding enabled. Once the host is exposed, they reach it only at its exposed address.
//
//	c1 ── host1 ═══ host2 ── c2
func TestHostIsClosedUntilExposed(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	for name, flags := range map[string][]string{"fastdp": nil, "sleeve": {"--no-fastdp"}} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, lab.Config{Hosts: 2})
			h1, h2 := l.Hosts[0], l.Hosts[1]
			for _, s := range []string{"ipv4/conf/all/rp_filter=2", "ipv4/ip_forward=1", "ipv6/conf/all/forwarding=1"} {
				key, value, _ := strings.Cut(s, "=")
				must(t, h1.Sysctl("net/"+key, value))
			}
			launch(t, h1, flags...)
			launch(t, h2, append([]string{h1.IP}, flags...)...)
			waitMesh(t, h1, h2)
			if flags == nil {
				onFast(t, h1, h2)
			}
			c1, c2 := named(t, h1, "10.2.1.1/24", "--name", "web"), named(t, h2, "10.2.1.2/24", "--name", "db")
			pings(t, c2, "10.2.1.1", settle)
			for n, dev := range map[*lab.NS]string{c1.NS: "ethwe", c2.NS: "ethwe", h1.NS: "weave"} {
				eventually(t, soon, func() error {
					if got := system(t, n, "ip", "-6", "address", "show", "dev", dev); !strings.Contains(got, "fe80") || strings.Contains(got, "tentative") {
						return fmt.Errorf("%s has no IPv6 address to use: %s", n.Name, got)
					}
					return nil
				})
			}
			echo, err := h1.EchoTCP(":9999")
			must(t, err)
			defer echo.Close()
			at6 := linkLocal(t, h1.NS, "weave") + "%ethwe"
			server := nameServer(t, h1)
			check := func(t *testing.T) {
				t.Helper()
				var all sync.WaitGroup
				all.Go(func() { closed(t, c1.NS, "["+at6+"]:9999") })
				all.Go(func() { closed(t, c2.NS, "["+at6+"]:9999") })
				all.Go(func() { closed(t, c1.NS, server+":9999") })
				all.Wait()
				for _, c := range []*lab.Container{c1, c2} {
					eventually(t, soon, func() error {
						if got := system(t, c.NS, "ip", "-6", "neighbour", "show", "dev", "ethwe"); !strings.Contains(got, strings.TrimSuffix(at6, "%ethwe")+" lladdr ") {
							closed(t, c.NS, "["+at6+"]:9999") // triggers neighbour discovery again
							return fmt.Errorf("%s does not see the host at all: %s", c.Name, got)
						}
						return nil
					})
				}
				if _, err := c1.Ping(server, 56, 200*time.Millisecond); err == nil {
					t.Error("the name server's address answers pings")
				}
				resolves(t, c1, "db.weave.local.", "10.2.1.2")
			}
			check(t)
			open(t, h1.NS, "["+linkLocal(t, c1.NS, "ethwe")+"%weave]:"+portOf(t, c1)) // the host itself can still reach containers
			outside, err := h2.Listen("10.99.0.2:7777")
			must(t, err)
			defer outside.Close()
			system(t, c1.NS, "ip", "route", "add", "10.99.0.2", "via", server, "dev", "ethwe")
			must(t, c1.Send("ethwe", "10.99.0.2:7777", "before"))
			if from, err := outside.Expect("before", 300*time.Millisecond); err == nil {
				t.Errorf("the host forwards what %v sends", from)
			}
			nft(t, h1, "delete", "table", "inet", "weave")
			eventually(t, soon, func() error {
				if r := h1.Run(t.Context(), nil, "", "nft", "list", "chain", "inet", "weave", "input"); r.RC != 0 {
					return fmt.Errorf("the guard was not restored: %v", r)
				}
				return nil
			})
			check(t)

			run(t, h1, "expose", "10.2.1.10/24")
			open(t, c1.NS, "10.2.1.10:9999")
			open(t, c2.NS, "10.2.1.10:9999")
			pings(t, c2, "10.2.1.10", soon)
			reaches(t, h1.NS, "10.2.1.2")
			must(t, c1.Send("ethwe", "10.99.0.2:7777", "after"))
			if _, err := outside.Expect("after", soon); err != nil {
				t.Errorf("an exposed host is no way out: %v", err)
			}
			check(t)
			run(t, h1, "hide", "10.2.1.10/24")
			check(t)
		})
	}
}

// portOf starts a server in a container and returns its port.
func portOf(t *testing.T, c *lab.Container) string {
	t.Helper()
	l, err := c.EchoTCP(":9998")
	must(t, err)
	t.Cleanup(func() { l.Close() })
	return "9998"
}
