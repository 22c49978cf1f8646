package netlink

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	vnl "github.com/vishvananda/netlink"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

func site(subnet, via string) runtime.Site {
	return runtime.Site{Subnet: netip.MustParsePrefix(subnet), Via: netip.MustParseAddr(via)}
}

var office, office6, depot = site("192.168.7.0/24", "10.2.1.9"), site("fd07::/64", "fd00:1::9"), site("192.168.8.0/24", "10.3.1.9")

// hasSites checks the routes to sites through an interface.
func hasSites(t *testing.T, s *namespace, name string, want ...runtime.Site) {
	t.Helper()
	link, err := s.LinkByName(name)
	must(t, err)
	_, got, err := s.routesBy(link)
	must(t, err)
	if !slices.Equal(got, want) {
		t.Errorf("routes to %v, want %v", got, want)
	}
}

// addRoute adds a route as another program would.
func addRoute(t *testing.T, s *namespace, name string, to runtime.Site) *vnl.Route {
	t.Helper()
	link, err := s.LinkByName(name)
	must(t, err)
	r := &vnl.Route{LinkIndex: link.Attrs().Index, Dst: netns.IPNet(to.Subnet), Gw: to.Via.AsSlice()}
	must(t, s.RouteAdd(r))
	return r
}

// addAddress adds an address to an interface and sets it up.
func addAddress(t *testing.T, s *namespace, name, cidr string) {
	t.Helper()
	link, err := s.LinkByName(name)
	must(t, err)
	must(t, s.address(runtime.Step{Op: runtime.AddAddress, Prefix: netip.MustParsePrefix(cidr)}, link))
	must(t, s.LinkSetUp(link))
}

// A container's routes follow the sites and its addresses. Its own routes win and stay.
func TestSitesOfContainer(t *testing.T) {
	h := host(t)
	target := resolved(t, h, newNamespace(t))
	in := inside(t, target.Path)
	a := attachment(target, "10.2.1.1/24", "fd00:1::1/64", "10.3.1.1/24")
	a.Sites = []runtime.Site{office, depot, office6, site("192.168.9.0/24", "10.4.1.9")}
	if warnings := attach(t, h, a); len(warnings) > 0 {
		t.Error(warnings)
	}
	hasSites(t, in, "ethwe", office, depot, office6)
	must(t, h.Resize(t.Context(), a, 1300))
	must(t, h.Detach(t.Context(), target, a.Addresses[2:]))
	hasSites(t, in, "ethwe", office, office6)

	own := []runtime.Site{site("192.168.7.0/24", "10.2.1.7"), site("fd07::/64", "fd00:1::7")}
	for _, s := range own {
		addRoute(t, in, "ethwe", s)
	}
	moved := site("192.168.7.0/24", "10.2.1.10")
	for _, sites := range [][]runtime.Site{{moved, office6}, nil} {
		a.Sites = sites
		_, err := h.Reconcile(t.Context(), []runtime.Attachment{a})
		must(t, err)
		hasSites(t, in, "ethwe", sites...)
		for _, s := range own {
			if got, err := in.RouteGet(s.Subnet.Addr().Next().AsSlice()); err != nil || !got[0].Gw.Equal(s.Via.AsSlice()) {
				t.Errorf("the route to %v is %v, %v", s.Subnet, got, err)
			}
		}
	}

	a.Sites = []runtime.Site{site("192.168.6.0/24", "10.2.1.255"), office} // the kernel refuses a broadcast address
	if warnings := attach(t, h, a); len(warnings) != 1 || !strings.Contains(warnings[0], "192.168.6.0/24") {
		t.Error(warnings)
	}
	hasSites(t, in, "ethwe", office)
}

// Packets for a site whose router does not answer stay on the link, also after the site has moved. The routes go with the site.
func TestSiteWithoutRouter(t *testing.T) {
	h := host(t)
	a := attachment(resolved(t, h, newNamespace(t)), "fd00:1::1/64")
	in := inside(t, a.Target.Path)
	must(t, in.LinkAdd(&vnl.Bridge{Name: "out"}))
	addAddress(t, in, "out", "fd00:9::1/64")
	addRoute(t, in, "out", site("::/0", "fd00:9::2"))
	for _, sites := range [][]runtime.Site{{office6}, {site("fd07::/64", "fd00:1::10")}, nil} {
		a.Sites = sites
		attach(t, h, a)
		want, err := in.LinkByName(map[bool]string{true: "ethwe", false: "out"}[sites != nil])
		must(t, err)
		for _, s := range sites {
			must(t, in.NeighSet(&vnl.Neigh{LinkIndex: want.Attrs().Index, IP: s.Via.AsSlice(), State: vnl.NUD_FAILED}))
		}
		if got, err := in.RouteGet(office6.Subnet.Addr().Next().AsSlice()); err != nil || got[0].LinkIndex != want.Attrs().Index {
			t.Errorf("with the sites %v the route is %v, %v", sites, got, err)
		}
	}
}

// The host's routes follow its exposure, and yield to its own routes and to the underlay.
func TestSitesOfHost(t *testing.T) {
	h := host(t)
	var log bytes.Buffer
	h.log = slog.New(slog.NewTextHandler(&log, nil))
	var peers []netip.Addr
	underlay := func() []netip.Addr { return peers }
	restore := func() {
		t.Helper()
		_, err := h.Restore(t.Context(), nil)
		must(t, err)
	}
	sites := []runtime.Site{office, depot, office6}
	must(t, h.RouteSites(sites, underlay))
	hasSites(t, h.ns, "weave")
	all := []string{"10.2.1.10/24", "fd00:1::10/64", "10.3.1.10/24"}
	expose(t, h, nil, all...)
	hasSites(t, h.ns, "weave", sites...)
	expose(t, h, exposures(all...), all[:2]...)
	hasSites(t, h.ns, "weave", office, office6)

	own := addRoute(t, h.ns, "weave", office)
	restore()
	restore()
	hasSites(t, h.ns, "weave", office6)
	must(t, h.ns.RouteDel(own))
	restore()
	hasSites(t, h.ns, "weave", office, office6)

	peers = []netip.Addr{netip.MustParseAddr("fd07::5")}
	must(t, h.CheckUnderlay())
	hasSites(t, h.ns, "weave", office)
	peers = nil
	must(t, h.RouteSites(sites, underlay))
	hasSites(t, h.ns, "weave", office)
	if text := log.String(); strings.Count(text, "overlaps with") != 1 || strings.Count(text, "address of a peer") != 1 {
		t.Error(text)
	}

	next, err := Open(h.cfg, nil) // the site is removed while no daemon runs
	must(t, err)
	defer next.Close()
	expose(t, next, nil, all[:2]...)
	hasSites(t, h.ns, "weave", office)
	must(t, next.RouteSites(nil, underlay))
	hasSites(t, h.ns, "weave")
}

// Packets cross the bridge unchanged between a site and a container. Those that the host routes or sends are masqueraded, even if they
// have a site's source address.
//
//	lan .200 ── eth0 .201 host ── weave ─┬─ .1 container
//	                                     └─ .9 router, with the site's .5
func TestSitesPassTheBridge(t *testing.T) {
	for _, c := range []struct {
		site      runtime.Site
		net, bits string // formats of addresses on the overlay
		far       string // and in the site
	}{{office, "10.2.1.%d", "/24", "192.168.7.%d"}, {office6, "fd00:1::%d", "/64", "fd07::%d"}} {
		t.Run(c.site.Subnet.String(), func(t *testing.T) {
			near, far := func(n int) string { return fmt.Sprintf(c.net, n) }, func(n int) string { return fmt.Sprintf(c.far, n) }
			h := host(t)
			for _, key := range []string{"net/bridge/bridge-nf-call-iptables", "net/bridge/bridge-nf-call-ip6tables"} {
				if err := h.ns.SetSysctl(key, "1"); err != nil {
					skip.Because(t, "no br_netfilter: ", err)
				}
			}
			for _, device := range []string{"all", "default", "weave"} { // routing would wait for the link-local addresses
				must(t, h.ns.SetSysctl("net/ipv6/conf/"+device+"/accept_dad", "0"))
			}
			var in []*namespace
			for _, n := range []int{1, 9} {
				a := attachment(resolved(t, h, newNamespace(t)), near(n)+c.bits)
				a.Sites = []runtime.Site{c.site}
				attach(t, h, a)
				in = append(in, inside(t, a.Target.Path))
			}
			addAddress(t, in[1], "ethwe", far(5)+c.bits)

			server := listenUDP(t, in[0], near(1))
			arrives := func(from *namespace, source, to, want string) {
				t.Helper()
				var client *net.UDPConn
				must(t, from.Do(func() (err error) {
					client, err = net.DialUDP("udp", &net.UDPAddr{IP: net.ParseIP(source)}, &net.UDPAddr{IP: net.ParseIP(to), Port: 7000})
					return err
				}))
				defer client.Close()
				must(t, client.SetDeadline(time.Now().Add(timeout)))
				buf := []byte("hello")
				_, err := client.Write(buf)
				must(t, err)
				_, got, err := server.ReadFromUDPAddrPort(buf)
				if err != nil || got.Addr().Unmap().String() != want {
					t.Fatalf("from %s to %s: the source is %v, want %s: %v", source, to, got, want, err)
				}
				_, err = server.WriteToUDPAddrPort(buf, got)
				must(t, err)
				_, err = client.Read(buf)
				must(t, err)
			}
			sites := []runtime.Site{c.site}
			h.RouteFrom([]netip.Prefix{c.site.Subnet})
			must(t, h.RouteSites(sites, func() []netip.Addr { return nil }))
			expose(t, h, nil)
			arrives(in[1], far(5), near(1), far(5))
			expose(t, h, nil, near(10)+c.bits)
			arrives(in[1], far(5), near(1), near(10)) // what the rules are for
			must(t, h.PassSites(sites))
			arrives(in[1], far(5), near(1), far(5))
			port := func(n int) netip.AddrPort { return netip.AddrPortFrom(netip.MustParseAddr(near(n)), 7000) }
			must(t, h.Forward([]runtime.Forwarding{{Proto: "udp", At: port(10), Targets: []netip.AddrPort{port(1)}}}))
			arrives(in[1], far(5), near(10), near(10))

			lan := inside(t, newNamespace(t))
			must(t, h.ns.LinkAdd(&vnl.Veth{Name: "eth0", TxQLen: -1, PeerName: "eth0", PeerNamespace: vnl.NsFd(lan.FD())}))
			addAddress(t, h.ns, "eth0", far(201)+c.bits)
			addAddress(t, lan, "eth0", far(200)+c.bits)
			addRoute(t, lan, "eth0", runtime.Site{Subnet: netip.MustParsePrefix(near(0) + c.bits), Via: netip.MustParseAddr(far(201))})
			arrives(lan, far(200), near(1), near(10))
			arrives(lan, far(200), near(10), near(10))
			arrives(h.ns, far(201), near(1), near(10))
			arrives(in[1], far(5), near(1), far(5))
		})
	}
}
