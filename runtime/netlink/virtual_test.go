package netlink

import (
	"io"
	"net"
	"net/netip"
	goruntime "runtime"
	"slices"
	"testing"
	"time"

	vnl "github.com/vishvananda/netlink"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// Connections to a virtual address reach all of its targets, and only these.
func TestLeadVirtual(t *testing.T) {
	h, path := host(t), newNamespace(t)
	target, s := resolved(t, h, path), inside(t, path)
	lo, err := s.LinkByName("lo")
	must(t, err)
	must(t, s.LinkSetUp(lo))
	for _, a := range []string{"10.0.1.5/24", "10.0.1.6/24"} { // to lo all of the subnet is local
		must(t, s.AddrAdd(lo, &vnl.Addr{IPNet: netns.IPNet(netip.MustParsePrefix(a))}))
	}
	for _, a := range []string{"10.0.1.5", "10.0.1.6"} {
		must(t, h.WithinTarget(target, func() error {
			l, err := net.Listen("tcp", a+":80")
			if err != nil {
				return err
			}
			t.Cleanup(func() { _ = l.Close() })
			go func() {
				for {
					c, err := l.Accept()
					if err != nil {
						return
					}
					_, _ = io.WriteString(c, a)
					_ = c.Close()
				}
			}()
			return nil
		}))
	}
	answers := func() map[string]int {
		out := map[string]int{}
		for range 40 {
			var c net.Conn
			err := h.WithinTarget(target, func() (err error) {
				c, err = net.DialTimeout("tcp", "10.0.1.2:80", time.Second)
				return err
			})
			if err != nil {
				out["none"]++
				continue
			}
			text, _ := io.ReadAll(c)
			out[string(text)]++
			_ = c.Close()
		}
		return out
	}
	virtual, five, six := netip.MustParseAddr("10.0.1.2"), netip.MustParseAddr("10.0.1.5"), netip.MustParseAddr("10.0.1.6")
	for _, c := range []struct {
		targets   []netip.Addr
		none      bool
		five, six bool
	}{{[]netip.Addr{five, six}, false, true, true}, {[]netip.Addr{six}, false, false, true}, {nil, true, false, false}} {
		must(t, h.SetVirtualServices(target, []runtime.VirtualService{{Address: virtual, Targets: c.targets}}))
		got := answers()
		if got["none"] > 0 != c.none || got["10.0.1.5"] > 0 != c.five || got["10.0.1.6"] > 0 != c.six {
			t.Errorf("with the targets %v: %v", c.targets, got)
		}
	}

	// A client that sent before there was a rule can keep using its socket.
	client := func() (c net.Conn) {
		must(t, h.WithinTarget(target, func() (err error) {
			c, err = net.Dial("udp", "10.0.1.2:53")
			return err
		}))
		return c
	}()
	defer client.Close()
	var server net.PacketConn
	must(t, h.WithinTarget(target, func() (err error) {
		server, err = net.ListenPacket("udp", "10.0.1.5:53")
		return err
	}))
	defer server.Close()
	_, _ = client.Write([]byte("early"))
	must(t, h.SetVirtualServices(target, []runtime.VirtualService{{Address: virtual, Targets: []netip.Addr{five}}}))
	_, _ = client.Write([]byte("refused")) // consumes the ICMP error for the first datagram
	_, err = client.Write([]byte("late"))
	must(t, err)
	must(t, server.SetReadDeadline(time.Now().Add(5*time.Second)))
	if _, _, err := server.ReadFrom(make([]byte, 10)); err != nil {
		t.Errorf("a question by a port that asked before is not led: %v", err)
	}
}

// A connection that waits for the ARP reply of a virtual address succeeds once the service is known.
func TestLeadVirtualWhoWaits(t *testing.T) {
	h, path := host(t), newNamespace(t)
	target, s := resolved(t, h, path), inside(t, path)
	must(t, s.LinkAdd(&vnl.Veth{Name: "near", PeerName: "far"}))
	for name, addr := range map[string]string{"lo": "10.0.1.5/32", "near": "10.0.2.1/24", "far": ""} {
		link, err := s.LinkByName(name)
		must(t, err)
		must(t, s.LinkSetUp(link))
		if addr != "" {
			must(t, s.AddrAdd(link, &vnl.Addr{IPNet: netns.IPNet(netip.MustParsePrefix(addr))}))
		}
	}
	must(t, h.WithinTarget(target, func() error {
		l, err := net.Listen("tcp", "10.0.1.5:80")
		if err == nil {
			t.Cleanup(func() { _ = l.Close() })
		}
		return err
	}))
	virtual, to := netip.MustParseAddr("10.0.2.9"), netip.MustParseAddr("10.0.1.5")
	must(t, h.SetVirtualServices(target, nil)) // the NAT chain turns on connection tracking
	dialled := make(chan error, 1)
	go func() {
		dialled <- h.WithinTarget(target, func() error {
			c, err := net.DialTimeout("tcp", virtual.String()+":80", 10*time.Second)
			if err == nil {
				_ = c.Close()
			}
			return err
		})
	}()
	for waits := false; !waits; goruntime.Gosched() {
		list, err := s.NeighList(0, vnl.FAMILY_V4)
		must(t, err)
		waits = slices.ContainsFunc(list, func(n vnl.Neigh) bool { return n.IP.String() == virtual.String() })
	}
	must(t, h.SetVirtualServices(target, []runtime.VirtualService{{Address: virtual, Targets: []netip.Addr{to}}}))
	must(t, <-dialled)
}
