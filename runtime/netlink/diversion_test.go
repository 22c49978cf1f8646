package netlink

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/firewall"
)

// A client that keeps its port follows a diversion when it begins and ends. Dial passes it by.
func TestDiversion(t *testing.T) {
	h, path := host(t), newNamespace(t)
	target, s := resolved(t, h, path), inside(t, path)
	lo, err := s.LinkByName("lo")
	must(t, err)
	must(t, s.LinkSetUp(lo))
	must(t, firewall.RedirectDNS(s.NS, nil, []netip.Addr{netip.MustParseAddr("192.0.2.1")})) // turns on connection tracking, as Docker's rules do
	d, err := h.OpenDiversion(target)
	must(t, err)
	defer d.Close()
	var ours, theirs, client *net.UDPConn
	for conn, at := range map[**net.UDPConn]string{&ours: "127.0.0.11:0", &theirs: "127.0.0.11:53", &client: "127.0.0.1:0"} {
		must(t, d.Do(func() (err error) {
			*conn, err = net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.MustParseAddrPort(at)))
			return err
		}))
		defer (*conn).Close()
	}
	receives := func(server *net.UDPConn) {
		t.Helper()
		must(t, server.SetDeadline(time.Now().Add(10*time.Second)))
		_, err = server.Read(make([]byte, 16))
		must(t, err)
	}
	reaches := func(server *net.UDPConn) {
		t.Helper()
		_, err := client.WriteTo([]byte("query"), theirs.LocalAddr())
		must(t, err)
		receives(server)
	}
	reaches(theirs)
	must(t, d.Begin(map[netip.Addr]netip.AddrPort{runtime.Embedded(): ours.LocalAddr().(*net.UDPAddr).AddrPort()}))
	reaches(ours)
	past, err := d.Dial(t.Context(), "udp", runtime.Embedded())
	must(t, err)
	defer past.Close()
	_, err = past.Write([]byte("query"))
	must(t, err)
	receives(theirs)
	must(t, d.End())
	reaches(theirs)
}
