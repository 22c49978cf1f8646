package access

import (
	"net/netip"
	"slices"
	"testing"

	"weave.example/weave/internal/node/inventory"
)

// Names and the masquerade setting follow an address to its replacement.
func TestReaddress(t *testing.T) {
	a, b, c := netip.MustParsePrefix("10.2.1.1/24"), netip.MustParsePrefix("10.2.2.1/24"), netip.MustParsePrefix("10.2.1.2/24")
	x := state{
		Places: []inventory.Place{{Prefix: a, Got: a}, {Prefix: b, Got: b}},
		Plain:  []netip.Prefix{a, b}, Named: []named{{"one", a}, {"two", b}},
	}
	x.readdress(0, c)
	if x.Places[0].Got != c || x.Places[1].Got != b || !slices.Equal(x.Plain, []netip.Prefix{c, b}) || !slices.Equal(x.Named, []named{{"one", c}, {"two", b}}) {
		t.Errorf("%+v", x)
	}
}
