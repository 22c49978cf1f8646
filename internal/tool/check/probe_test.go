package check

import (
	"net/netip"
	"strings"
	"testing"
)

// The remark about NAT appears only if the address changed.
func TestProbedAddress(t *testing.T) {
	for _, c := range []struct {
		from, seen string
		nat        bool
	}{
		{"10.0.0.1:4000", "10.0.0.1:4000", false},
		{"[::ffff:10.0.0.1]:4000", "10.0.0.1:4000", false},
		{"[fe80::1%eth0]:4000", "[fe80::1]:4000", false},
		{"10.0.0.1:4000", "192.0.2.7:4000", true},
	} {
		text := probed{netip.MustParseAddrPort(c.from), netip.MustParseAddrPort(c.seen)}.String()
		if strings.Contains(text, "NAT") != c.nat {
			t.Errorf("from %s, seen as %s: %q", c.from, c.seen, text)
		}
	}
}
