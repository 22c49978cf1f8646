package docker

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/plugin"
)

func prefixes(text string) (list []netip.Prefix) {
	for word := range strings.FieldsSeq(text) {
		list = append(list, netip.MustParsePrefix(word))
	}
	return list
}

func TestSteer(t *testing.T) {
	pools := []runtime.SubnetPool{{Base: netip.MustParsePrefix("172.16.0.0/12"), Bits: 16}}
	for _, c := range []struct{ name, avoided, own, others, want string }{
		{"nothing in the way", "172.16.0.0/16", "172.16.0.0/16", "172.16.0.0/16 10.1.0.0/16", "[] true"},
		{"another host's", "", "", "172.17.3.0/24 172.18.0.0/15", "[172.17.0.0/16 172.18.0.0/16 172.19.0.0/16] true"},
		{"own route", "", "172.16.9.0/24", "", "[172.16.0.0/32] true"},
		{"beyond the next choices", "", "", "172.30.0.0/16", "[] true"},
		{"too few are left", "172.31.0.0/16", "", "172.16.0.0/13", "[] false"},
	} {
		routes, ok := steer(pools, prefixes(c.avoided), prefixes(c.own), prefixes(c.own+" "+c.others))
		if got := fmt.Sprint(routes, ok); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

// Docker 29 passes 0.0.0.0/24 and ::/80 to the driver as they are. Earlier releases would not show what the driver chose.
func TestAnySubnetOfASize(t *testing.T) {
	one, _ := hosts(t)
	for text, within := range map[string]string{"0.0.0.0/24": "10.48.0.0/12", "::/80": "fd00::/8"} {
		asked := netip.MustParsePrefix(text)
		r := plugin.PoolRequest{Subnet: asked, V6: asked.Addr().Is6()}
		one.docker.old = false
		if p, err := one.RequestPool(t.Context(), r); err != nil || p.Subnet.Bits() != asked.Bits() || !netip.MustParsePrefix(within).Contains(p.Subnet.Addr()) {
			t.Errorf("%s: %v, %v", text, p, err)
		}
		one.docker.old = true
		if p, err := one.RequestPool(t.Context(), r); !strings.Contains(fmt.Sprint(err), "from Docker 29 on") {
			t.Errorf("%s before Docker 29: %v, %v", text, p, err)
		}
	}
	if _, err := one.Provide(t.Context(), runtime.EngineNetwork{Name: "six", IPv6: true, NoIPv4: true}); !strings.Contains(fmt.Sprint(err), "enable_ipv4") {
		t.Errorf("a compose file without IPv4: %v", err)
	}
}

// A small IPv6 subnet gives out each address once, and then no more.
func TestSmallSubnet6(t *testing.T) {
	one, two := hosts(t)
	subnet, seen := netip.MustParsePrefix("fd00::/125"), map[netip.Prefix]bool{}
	for i := range 8 {
		got, err := []host{one, two}[i%2].RequestAddress(t.Context(), pool{subnet, subnet}.String(), netip.Addr{})
		if (err != nil) != (i == 7) || err == nil && (seen[got] || got == subnet) {
			t.Errorf("address %d: %v, %v", i+1, got, err)
		}
		seen[got] = true
	}
}
