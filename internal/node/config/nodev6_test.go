package config

import (
	"fmt"
	"net/netip"
	"testing"
)

// Pods of a dual-stack cluster get an address of their node's podCIDR. The host keeps the network's own one as well.
func TestNodeV6(t *testing.T) {
	c, err := ParseAddressFlags(AddressFlags{Range: "10.244.0.0/16", RangeV6: "fd11::/64"})
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ node, v4, pod, host string }{
		{"", "10.244.1.5/16", "[fd11::af4:105/112]", "[fd11::af4:105/112]"},
		{"fd00:0:0:7::/56", "10.244.1.5/16", "[fd00:0:0:7::105/56]", "[fd00:0:0:7::105/56 fd11::af4:105/112]"},
		{"fd00::7:0/104", "10.244.1.5/16", "[fd00::7:105/104]", "[fd00::7:105/104 fd11::af4:105/112]"},
		{"fd00::100/112", "10.244.1.5/16", "[fd00::105/112]", "[fd00::105/112 fd11::af4:105/112]"},
		{"fd00::100/112", "10.244.128.5/16", "[fd00::8005/112]", "[fd00::8005/112 fd11::af4:8005/112]"},
		{"fd00:0:0:7::/56", "10.244.1.5/24", "[fd11::af4:105/120]", "[fd11::af4:105/120]"},
		{"fd00:0:0:7::/56", "192.0.2.1/24", "[]", "[]"},
	} {
		c.NodeV6, _ = netip.ParsePrefix(tt.node)
		v4 := []netip.Prefix{netip.MustParsePrefix(tt.v4)}
		if pod, host := fmt.Sprint(c.PodDual(v4)[1:]), fmt.Sprint(c.Dual(v4)[1:]); pod != tt.pod || host != tt.host {
			t.Errorf("%s on the node %q: a pod gets %s, the host %s; want %s and %s", tt.v4, tt.node, pod, host, tt.pod, tt.host)
		}
	}
}
