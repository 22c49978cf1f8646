package netnstests

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Clients work in the places where people use them, or weave says why not.
//
//	laptop ── router ┄┄ host1 ═══ host2 (a user's)
func TestClientPlaces(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	n := newClientNet(t, "root user", "--password", "word")
	g := n.gates[0]
	// behind returns a constructor for a device behind a router, which has the addresses .1 and ::1 of a LAN that the hosts have routes to.
	behind := func(t *testing.T, v4, v6 string) (router *lab.Device, device func() (*lab.Device, error)) {
		router, err := n.NewDevice()
		must(t, err)
		ns, err := router.LAN(v4+"1/24", v4+"2/24", v6+"1/64", v6+"2/64")
		must(t, err)
		return router, func() (*lab.Device, error) { return &lab.Device{NS: ns}, nil }
	}

	t.Run("narrow path", func(t *testing.T) {
		router, device := behind(t, "192.168.3.", "fd03::")
		must(t, router.AddAddr("eth0", "fd99::3:1/64"), router.SetLinkMTU("lan", 1280))
		d, _ := device()
		must(t, d.SetLinkMTU("eth0", 1280))
		c := n.install(t, n.add(t, g, "narrow"), device)
		web := n.parties[g.web].ns
		for _, h := range n.gates {
			system(t, h.NS, "ip", "route", "add", "192.168.3.0/24", "via", router.IP)
			system(t, h.NS, "ip", "route", "add", "fd03::/64", "via", "fd99::3:1")
			for _, ip := range []string{h.IP, h.IP6} {
				c.config.Endpoint = net.JoinHostPort(ip, "6783")
				c.tap(t)
				n.pass(t, c.name+" "+g.web+" icmp")
				if _, err := lab.Transfer(web, c.NS, c.ip+":5001", 1<<20, soon); err != nil {
					t.Fatalf("download through %s: %v", ip, err)
				}
				n.pass(t, c.name+" "+g.web+" bigudp")
			}
		}
	})

	t.Run("the LAN has the name server's address", func(t *testing.T) {
		for i, flags := range [][]string{nil, {"--exit"}} {
			c := n.install(t, n.add(t, g, fmt.Sprint("cafe", i), flags...), n.NewDevice)
			must(t, c.AddAddr("eth0", "10.32.0.200/24"))
			c.tap(t)
			findsAt(t, c.NS, c.config.DNS[0].String(), g.web+".weave.local.", mdns.TypeA, n.parties[g.web].ip)
		}
	})

	t.Run("two devices with one file", func(t *testing.T) {
		one := n.connect(t, g, "twin")
		other := n.install(t, &stock{name: "copy", config: one.config}, n.NewDevice)
		other.tap(t)
		n.flows(t, other, g, soon)
		if table := g.does(t, "client", "list"); strings.Contains(table, "two devices") {
			t.Errorf("one move counts as two devices:\n%s", table)
		}
		turn := 0
		eventually(t, soon, func() error {
			turn++
			_ = n.try([]string{other.name, one.name}[turn%2], g.web, "icmp", false) // stands for a keepalive
			table := n.gates[1].does(t, "client", "list")
			_, note, _ := strings.Cut(table, "alternates between")
			if !strings.Contains(note, one.IP+":") || !strings.Contains(note, other.IP+":") || !strings.Contains(note, "two devices") {
				return fmt.Errorf("the list does not show both devices:\n%s", table)
			}
			return nil
		})
	})

	t.Run("a site that is the hosts' LAN", func(t *testing.T) {
		must(t, n.Hosts[1].AddAddr("eth0", "192.168.9.2/24"))
		if r := g.weave("client", "add", "lan", "--route", "10.99.0.0/24"); r.RC != 0 || !strings.Contains(r.Stderr, "overlaps this host's LAN 10.99.0.0/24") {
			t.Errorf("no warning: %v", r)
		}
		problem := func(want bool) {
			for _, h := range n.gates {
				eventually(t, soon, func() error {
					if r := h.weave("status"); strings.Contains(r.Stdout, "containers do not reach 10.99.0.0/24") != want {
						return fmt.Errorf("host%d should show the problem: %v; %v", h.Index, want, r)
					}
					return nil
				})
			}
		}
		problem(true)
		g.does(t, "client", "remove", "lan")
		problem(false)
		eventually(t, soon, func() error { // until host2 has announced its address
			defer g.does(t, "client", "remove", "far")
			if r := g.weave("client", "add", "far", "--route", "192.168.9.0/24"); !strings.Contains(r.Stderr, "overlaps the LAN of host2") {
				return fmt.Errorf("no warning: %v", r)
			}
			return nil
		})
	})

	t.Run("inside a site", func(t *testing.T) {
		site := netip.MustParsePrefix("192.168.7.0/24")
		n.add(t, g, "office", "--route", site.String())
		if r := g.weave("client", "add", "traveller"); !strings.Contains(r.Stdout, site.String()) || !strings.Contains(r.Stderr, "--no-sites") {
			t.Errorf("no site, or no advice: %v", r)
		}
		router, device := behind(t, "192.168.7.", "fd07::")
		system(t, g.NS, "ip", "route", "add", site.String(), "via", router.IP)
		c := n.install(t, n.add(t, g, "clerk", "--no-sites"), device)
		if slices.Contains(c.config.AllowedIPs, site) {
			t.Fatalf("AllowedIPs = %v", c.config.AllowedIPs)
		}
		c.tap(t)
		n.flows(t, c, g, soon)
		reaches(t, c.NS, "192.168.7.1")
	})

	t.Run("another VPN on the host", func(t *testing.T) {
		for _, step := range []struct{ has, want string }{{"100.100.1.1/32", g.IP}, {"198.51.100.1/32", "198.51.100.1"}} {
			must(t, g.AddAddr("eth0", step.has))
			if got := n.add(t, g, "phone").config.Endpoint; got != step.want+":6783" {
				t.Errorf("with %s, the endpoint is %s, want %s", step.has, got, step.want)
			}
			g.does(t, "client", "remove", "phone")
		}
	})
}
