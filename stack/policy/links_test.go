package policy

import (
	"net/netip"
	"testing"
)

func TestLinksOnTheWire(t *testing.T) {
	e := Endpoint{ID: "a", Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.1")}, Links: []Link{{Segment: 5, Bits: 24, MAC: [6]byte{2, 5: 1}}}}
	w := wireEndpoint(entry{Key: e.ID, Value: e})
	if got, err := w.entry(); err != nil || !same(got.Value, e) {
		t.Errorf("%+v arrives as %+v, %v", e, got.Value, err)
	}
	for _, bad := range [][]*WireLink{{{}, {}}, {{Segment: 1 << 16}}, {{Bits: 129}}, {{Mac: []byte{2}}}} {
		w.Links = bad
		if _, err := w.entry(); err == nil {
			t.Errorf("links %v are accepted", bad)
		}
	}
}
