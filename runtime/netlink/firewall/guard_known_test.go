package firewall

import (
	"net/netip"
	"testing"

	"weave.example/weave/runtime"
)

// An address on an interface counts as the port's own only if no other member can have it.
func TestKnownAddresses(t *testing.T) {
	g := guardOf(runtime.MAC{2, 0, 0, 0, 0, 1}, []netip.Prefix{netip.MustParsePrefix("10.32.0.1/12")})
	for text, want := range map[string]bool{
		"10.32.0.1/12": true, "169.254.7.7/16": true, "fe80::7/64": true,
		"10.32.0.2/12": false, "fe80::ff:fe00:2/64": false, runtime.ServiceRange().String(): false,
	} {
		if got := len(g.known([]netip.Prefix{netip.MustParsePrefix(text)})) == 1; got != want {
			t.Errorf("%s counts: %v, want %v", text, got, want)
		}
	}
}
