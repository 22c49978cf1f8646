package netnstests

import (
	"errors"
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// globalIPv6 returns the IPv6 address of a container's interface, and whether it is deprecated, which makes programs choose it last.
func globalIPv6(t *testing.T, n *lab.NS) (addr string, deprecated bool) {
	t.Helper()
	must(t, n.WithLink("ethwe", func(h *netlink.Handle, l netlink.Link) error {
		list, err := h.AddrList(l, netlink.FAMILY_V6)
		for _, a := range list {
			if !a.IP.IsLinkLocalUnicast() && !netip.MustParsePrefix("fd99::/64").Contains(netip.MustParseAddr(a.IP.String())) {
				addr, deprecated = a.IP.String(), a.Flags&unix.IFA_F_DEPRECATED != 0
			}
		}
		if addr == "" {
			return errors.Join(err, errors.New("no IPv6 address"))
		}
		return err
	}))
	return addr, deprecated
}

// Programs prefer a container's IPv4 address, because its servers may listen on IPv4 only. IPv6 still works, also beside another IPv6
// network. A container that requests an IPv6 address gets one that is not deprecated:
//
//	c1 ── host1 ── c2 ── another network
//	        └───── c3, fd99::3
func TestIPv4ComesFirst(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	var c [3]*lab.Container
	for i := range c {
		var err error
		c[i], err = h.NewContainer()
		must(t, err)
		run(t, h, "attach", c[i].Name)
	}
	must(t, lab.Veth(c[1].NS, "eth0", h.NS, "another", 1500), c[1].AddAddr("eth0", "fd98::2/64"), c[1].Up("eth0"))
	check := func(when string) {
		t.Helper()
		for i := range c {
			addr, deprecated := globalIPv6(t, c[i].NS)
			if deprecated != (i < 2 || when == "new") {
				t.Errorf("%s: %s of c%d is deprecated: %v", when, addr, i+1, deprecated)
			}
			if i != 1 {
				pings(t, c[1], addr, soon)
			}
		}
	}
	check("new")
	run(t, h, "attach", "net:default", "fd99::3/64", c[2].Name)
	check("with an IPv6 address that was asked for")
	run(t, h, "stop")
	launch(t, h)
	check("after a restart")
}
