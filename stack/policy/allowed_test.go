package policy

import (
	"net/netip"
	"testing"
)

// Allowed addresses arrive as such. A sender may repeat the single ones among the addresses.
func TestAllowedOnTheWire(t *testing.T) {
	e := Interface(7, netip.MustParseAddr("fe80::ff:fe00:1"), []netip.Prefix{netip.MustParsePrefix("10.9.1.2/24")})
	e.ID = "lb"
	e.Allowed = []netip.Prefix{netip.MustParsePrefix("10.9.1.100/32"), netip.MustParsePrefix("192.168.7.0/24")}
	w := wireEndpoint(entry{Key: e.ID, Value: e})
	if got, err := w.entry(); err != nil || !same(got.Value, e) {
		t.Errorf("got %+v, %v; want %+v", got.Value, err, e)
	}
	w.Addresses = append(w.Addresses, []byte{10, 9, 1, 100})
	w.Links = append(w.Links, w.Links[0])
	w.RepeatedAddresses = 1
	if got, err := w.entry(); err != nil || !same(got.Value, e) {
		t.Errorf("with a repeated address: got %+v, %v; want %+v", got.Value, err, e)
	}
	for what, damage := range map[string]func(*WireEndpoint){
		"no subnet":      func(w *WireEndpoint) { w.Allowed[0] = "10.9.1.100" },
		"host bits":      func(w *WireEndpoint) { w.Allowed[0] = "10.9.1.100/24" },
		"no own address": func(w *WireEndpoint) { w.RepeatedAddresses = 1 },
		"too many":       func(w *WireEndpoint) { w.RepeatedAddresses = 2 },
	} {
		w := wireEndpoint(entry{Key: e.ID, Value: e})
		damage(w)
		if _, err := w.entry(); err == nil {
			t.Errorf("%s: it was accepted", what)
		}
	}
}
