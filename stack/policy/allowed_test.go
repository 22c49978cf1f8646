package policy

import (
	"net/netip"
	"testing"
)

// Allowed addresses arrive as such. The single ones are also among the addresses, which is all that release 0.5.0 reads.
func TestAllowedOnTheWire(t *testing.T) {
	e := Interface(7, netip.MustParseAddr("fe80::ff:fe00:1"), []netip.Prefix{netip.MustParsePrefix("10.9.1.2/24")})
	e.ID = "lb"
	e.Allowed = []netip.Prefix{netip.MustParsePrefix("10.9.1.100/32"), netip.MustParsePrefix("192.168.7.0/24")}
	w := wireEndpoint(entry{Key: e.ID, Value: e})
	if len(w.Addresses) != 2 || len(w.Links) != 2 || w.Links[1].Segment != 7 || w.Links[1].Bits != 24 {
		t.Errorf("sent %v, want a second address in the same subnet", w)
	}
	if got, err := w.entry(); err != nil || !same(got.Value, e) {
		t.Errorf("got %+v, %v; want %+v", got.Value, err, e)
	}
	for what, damage := range map[string]func(*WireEndpoint){
		"no subnet":      func(w *WireEndpoint) { w.Allowed[0] = "10.9.1.100" },
		"host bits":      func(w *WireEndpoint) { w.Allowed[0] = "10.9.1.100/24" },
		"no own address": func(w *WireEndpoint) { w.RepeatedAddresses = 2 },
		"too many":       func(w *WireEndpoint) { w.RepeatedAddresses = 3 },
	} {
		w := wireEndpoint(entry{Key: e.ID, Value: e})
		damage(w)
		if _, err := w.entry(); err == nil {
			t.Errorf("%s: it was accepted", what)
		}
	}
}
