package runtime

import (
	"net/netip"
	"strings"
	"testing"
)

func TestOverlaps(t *testing.T) {
	routes := []Route{
		{netip.MustParsePrefix("0.0.0.0/0"), "eth0"},
		{netip.MustParsePrefix("10.0.0.0/8"), "eth0"},
		{netip.MustParsePrefix("10.2.1.0/24"), "weave"},
		{netip.MustParsePrefix("fd00::/8"), "eth1"},
	}
	got := Overlaps(prefixes("10.2.1.5/24", "192.168.1.1/24", "fd12::1/64"), routes, "weave")
	if len(got) != 2 || !strings.Contains(got[0], "10.2.1.5/24") || !strings.Contains(got[0], "10.0.0.0/8 via eth0") ||
		!strings.Contains(got[1], "fd12::1/64") {
		t.Error(got)
	}
}

// A VPN's split default route overlaps nothing, but the networks behind the VPN do.
func TestOverlapWithVPN(t *testing.T) {
	by := func(device string, list ...string) (out []Route) {
		for _, p := range prefixes(list...) {
			out = append(out, Route{p, device})
		}
		return out
	}
	lan := by("eth0", "0.0.0.0/0", "192.168.1.0/24")
	halves := by("tun0", "0.0.0.0/1", "128.0.0.0/1")
	// All but 10.0.0.0/24, as WireGuard's AllowedIPs.
	around := by("wg0", "0.0.0.0/5", "8.0.0.0/7", "10.0.1.0/24", "10.0.2.0/23", "10.0.4.0/22", "10.0.8.0/21", "10.0.16.0/20",
		"10.0.32.0/19", "10.0.64.0/18", "10.0.128.0/17", "10.1.0.0/16", "10.2.0.0/15", "10.4.0.0/14", "10.8.0.0/13", "10.16.0.0/12",
		"10.32.0.0/11", "10.64.0.0/10", "10.128.0.0/9", "11.0.0.0/8", "12.0.0.0/6", "16.0.0.0/4", "32.0.0.0/3", "64.0.0.0/2", "128.0.0.0/1")
	for _, c := range []struct {
		subnet string
		routes []Route
		want   string
	}{
		{"10.32.0.0/12", halves, ""},
		{"10.32.0.0/12", around, ""},
		{"10.32.0.0/12", by("tun0", "0.0.0.0/2", "64.0.0.0/2", "128.0.0.0/2", "192.0.0.0/2"), ""},
		{"fd12::/64", by("tun0", "::/3", "2000::/4", "3000::/4", "fc00::/7"), ""},
		{"10.32.0.0/12", append(halves, by("tun0", "10.0.0.0/8")...), "10.0.0.0/8"},
		{"10.32.0.0/12", append(halves, by("br-1", "10.40.0.0/16")...), "10.40.0.0/16"},
		{"10.32.0.0/12", append(around, by("docker0", "10.32.0.0/11")...), "10.32.0.0/11"},
		{"10.32.0.0/12", by("tun0", "10.32.0.0/11", "128.0.0.0/2"), "10.32.0.0/11"}, // not everything goes there
		{"fd12::/64", by("tun0", "::/3", "2000::/4", "fd12::/48"), "fd12::/48"},
		{"10.32.0.0/12", by("weave2", "10.32.0.0/12"), ""},
	} {
		r, found := Overlap(netip.MustParsePrefix(c.subnet), append(lan, c.routes...), func(d string) bool { return strings.HasPrefix(d, "weave") })
		if found != (c.want != "") || found && r.Prefix.String() != c.want {
			t.Errorf("%s overlaps with %v, not %q, of %v", c.subnet, r, c.want, c.routes)
		}
	}
}
