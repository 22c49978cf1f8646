package netlink

import (
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	vnl "github.com/vishvananda/netlink"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/runtime/netlink/netns"
)

// A query that was sent before the redirection reaches weave's server when it is repeated from the same port.
func TestForgetQueries(t *testing.T) {
	h, path := host(t), newNamespace(t)
	target, s := resolved(t, h, path), inside(t, path)
	lo, err := s.LinkByName("lo")
	must(t, err)
	must(t, s.LinkSetUp(lo))
	must(t, s.AddrAdd(lo, &vnl.Addr{IPNet: netns.IPNet(netip.PrefixFrom(runtime.ServiceAddress(), 32))}))
	must(t, firewall.RedirectDNS(s.NS, nil, []netip.Addr{netip.MustParseAddr("192.0.2.1")})) // turns on connection tracking, as Docker's rules do
	var ours, theirs, client *net.UDPConn
	for conn, at := range map[**net.UDPConn]string{&ours: runtime.ServiceAddress().String() + ":53", &theirs: "127.0.0.11:53", &client: "127.0.0.1:0"} {
		must(t, h.WithinTarget(target, func() (err error) {
			*conn, err = net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.MustParseAddrPort(at)))
			return err
		}))
		defer (*conn).Close()
	}
	reaches := func(server *net.UDPConn) {
		t.Helper()
		_, err := client.WriteTo([]byte("query"), theirs.LocalAddr())
		must(t, err)
		must(t, server.SetDeadline(time.Now().Add(10*time.Second)))
		_, err = server.Read(make([]byte, 16))
		must(t, err)
	}
	reaches(theirs)
	servers := []netip.Addr{runtime.Embedded()}
	must(t, firewall.RedirectDNS(s.NS, nil, servers))
	reaches(theirs)
	must(t, h.ForgetQueries(target, servers))
	reaches(ours)
}

// Only a namespace without a network is redirected early.
func TestRedirectEarly(t *testing.T) {
	h, path := host(t), newNamespace(t)
	target, s := resolved(t, h, path), inside(t, path)
	servers := []netip.Addr{runtime.Embedded()}
	check := func(want []netip.Addr) {
		t.Helper()
		if got, err := firewall.Resolvers(s.NS); err != nil || !slices.Equal(got, want) {
			t.Errorf("redirected are %v, %v; want %v", got, err, want)
		}
	}
	if done, err := h.RedirectEarly(target, servers); !done || err != nil {
		t.Fatal(done, err)
	}
	check(servers)
	must(t, h.UndoRedirect(target, servers))
	check(nil)
	attach(t, h, attachment(target, "10.2.1.1/24"))
	if done, err := h.RedirectEarly(target, servers); done || err != nil {
		t.Error(done, err)
	}
	check(nil)
}
