package host

import (
	"net/netip"
	"testing"
)

// A Host reaches a site through its router, from its address in the router's subnet.
func TestSites(t *testing.T) {
	for _, c := range []struct {
		own, router netip.Prefix
		other, far  string
	}{{addrA, addrB, "10.9.0.1/24", "192.168.7.5/24"}, {addrA6, addrB6, "fd09::1/64", "fd07::5/64"}} {
		far := netip.MustParsePrefix(c.far)
		h := newHost(t, 1, Config{}, netip.MustParsePrefix(c.other))
		routed := func(want bool) {
			t.Helper()
			r, err := h.stack.FindRoute(0, netip.Addr{}, far.Addr(), protocolOf(far.Addr()), false)
			if (err == nil) != want {
				t.Fatalf("route to %v: %v", far, err)
			}
			if err != nil {
				return
			}
			defer r.Release()
			if via, from := r.NextHop(), r.LocalAddress(); via != c.router.Addr() || from != c.own.Addr() {
				t.Errorf("route to %v via %v from %v", far, via, from)
			}
		}
		h.SetSites([]Site{{far.Masked(), c.router.Addr()}})
		routed(false)
		if err := h.AddAddress(c.own); err != nil {
			t.Fatal(err)
		}
		routed(true)
		h.SetSites(nil)
		routed(false)
	}
}
