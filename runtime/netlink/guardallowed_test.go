package netlink

import (
	"net/netip"
	"slices"
	"testing"

	vnl "github.com/vishvananda/netlink"

	"weave.example/weave/runtime"
)

// Allowed addresses pass like the port's own, and all other checks stay.
func TestGuardAllows(t *testing.T) {
	r := newGuardRig(t, true)
	own := r.at.MAC
	theirs := runtime.MAC{2, 0, 0, 0, 0, 9}
	foreign := r.ip4("10.2.1.100")
	copy(foreign[6:], theirs[:])
	allowed := map[string][]byte{
		"IPv4":          r.ip4("10.2.1.100"),
		"a subnet":      r.ip4("192.168.7.255"),
		"in a VLAN":     r.tagged(r.ip4("192.168.7.1")),
		"ARP":           r.arp(own, "10.2.1.100"),
		"IPv6":          r.ip6("fd00:7::9", 59, make([]byte, 16)...),
		"advertisement": r.nd(136, "fd00:7::9", "fd00:7::9", 2, own),
		"link-local":    r.nd(136, "fe80::1", "fe80::1", 2, own),
	}
	never := map[string][]byte{
		"the next address":         r.ip4("10.2.1.101"),
		"the next subnet":          r.ip4("192.168.8.0"),
		"another's MAC":            foreign,
		"ARP of another's MAC":     r.arp(theirs, "10.2.1.100"),
		"advertisement of another": r.nd(136, "fd00:7::9", "fd00:1::2", 2, own),
		"as a router":              r.nd(134, "fe80::1", "fd00:1::2", 0, own),
	}
	for _, label := range []string{"10.2.1.100 192.168.7.0/24 fd00:7::/64 fe80::1", ""} {
		var err error
		r.at.Allowed, err = runtime.AllowedBy(map[string]string{runtime.LabelAllow: label})
		must(t, err)
		must(t, r.host.Allow(r.at))
		check := func(what string, frame []byte, want bool) {
			if got := r.passes(frame); got != want {
				t.Errorf("label %q, %s: passes is %v", label, what, got)
			}
		}
		for what, frame := range allowed {
			check(what, frame, label != "")
		}
		for what, frame := range never {
			check(what, frame, false)
		}
		for what, c := range r.cases() {
			check(what, c.frame, c.pass)
		}
	}
}

// The guard notes the sources of what it drops. A burst counts as one step, and link-local addresses do not count.
func TestGuardNotes(t *testing.T) {
	r := newGuardRig(t, true)
	forgery := func() runtime.Forgery {
		all, err := r.host.Forgeries()
		must(t, err)
		return all[r.at.Target.HostPort()]
	}
	r.passes(r.ip6("fe80::9", 59, make([]byte, 16)...))
	if got := forgery(); got.Steps != 0 {
		t.Errorf("after a link-local source: %+v", got)
	}
	r.passes(r.arp(r.at.MAC, "10.2.1.100"))
	r.passes(r.ip4("10.2.1.101"))
	r.passes(r.ip6("fd00:7::9", 59, make([]byte, 16)...))
	got := forgery()
	slices.SortFunc(got.Addrs, netip.Addr.Compare)
	want := []netip.Addr{netip.MustParseAddr("10.2.1.100"), netip.MustParseAddr("10.2.1.101"), netip.MustParseAddr("fd00:7::9")}
	if got.Steps < 1 || got.Steps > 2 || !slices.Equal(got.Addrs, want) || !slices.Equal(got.MACs, []runtime.MAC{r.at.MAC}) {
		t.Errorf("got %+v, want one step from %v, or two on a slow machine", got, want)
	}
}

// An address that a container has added does not become its own when weave repairs or changes the interface.
func TestGuardAdoptsNoAddress(t *testing.T) {
	r := newGuardRig(t, true)
	link, err := r.from.LinkByIndex(r.link)
	must(t, err)
	added, err := vnl.ParseAddr("10.2.1.100/32")
	must(t, err)
	must(t, r.from.AddrAdd(link, added))
	_, err = r.host.Reconcile(t.Context(), []runtime.Attachment{r.at})
	must(t, err)
	if r.passes(r.ip4("10.2.1.100")) {
		t.Error("the address passes after a new daemon has taken over")
	}
	must(t, r.host.Detach(t.Context(), r.at.Target, r.at.Addresses[1:]))
	if r.passes(r.ip4("10.2.1.100")) || !r.passes(r.ip4("10.2.1.1")) {
		t.Error("after a detach, want only the own address to pass")
	}
}
