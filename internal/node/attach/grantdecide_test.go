package attach

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"weave.example/weave/runtime"
)

var testZones = []Zone{
	{Subnet: netip.MustParsePrefix("10.32.0.0/12"), Name: "the default network"},
	{Subnet: netip.MustParsePrefix("10.9.1.0/24"), Name: "the network shop", Segment: 7},
	{Subnet: netip.MustParsePrefix("192.168.1.0/24"), Name: "the site", Closed: true},
}

// A label covers no member, no other network and no whole network, and says why.
func TestGrants(t *testing.T) {
	members := given{members: map[netip.Addr]member{
		netip.MustParseAddr("10.32.0.1"):       {ID: "own"},
		netip.MustParseAddr("10.32.0.2"):       {ID: "db", Name: "db on two"},
		netip.MustParseAddr("172.16.0.2"):      {ID: "manual", Name: "manual on two"},
		netip.MustParseAddr("fe80::ff:fe00:2"): {ID: "db", Name: "db on two"},
	}}
	for _, c := range []struct{ label, may, mayNot, fault string }{
		{"10.47.0.100 fd00::1 fe80::1", "10.47.0.100 fd00::1 fe80::1", "10.47.0.101", ""},
		{"10.32.0.1", "", "", ""},
		{"10.32.0.2 10.32.0.3", "10.32.0.3", "10.32.0.2", "given it to db on two"},
		{"10.32.0.0/24", "10.32.0.3 10.32.0.255", "10.32.0.2 10.32.1.0", "may not use 10.32.0.2 "},
		{"fe80::ff:fe00:2", "", "fe80::ff:fe00:2", "given it to db on two"},
		{"10.32.0.0/12", "", "10.47.0.100", "all of the default network"},
		{"10.9.1.100", "", "10.9.1.100", "the network shop, which the container is not in"},
		{"192.168.1.7", "", "192.168.1.7", "belongs to the site"},
		{"172.16.0.0/24", "172.16.0.1 172.16.0.3", "172.16.0.2", ""},
		{"0.0.0.0/0 10.47.0.100", "8.8.8.8 10.47.0.100 10.48.0.0", "10.47.0.101 10.9.1.5 192.168.1.1 172.16.0.2 224.0.0.18 169.254.64.1 127.0.0.1", ""},
		{"::/0", "2001:db8::1", "fe80::1 ff02::12 ::1", ""},
	} {
		h := &holder{owner: "own", name: "lb", grants: map[uint16][]netip.Prefix{0: nil}}
		h.entries, _ = runtime.AllowedBy(map[string]string{runtime.LabelAllow: c.label})
		h.grantUsable(testZones)
		h.withhold(members, member{ID: "own"}, testZones)
		for _, text := range strings.Fields(c.may + " " + c.mayNot) {
			if got := contains(h.grants[0], netip.MustParseAddr(text)); got != slices.Contains(strings.Fields(c.may), text) {
				t.Errorf("%s: %s is granted: %v", c.label, text, got)
			}
		}
		if faults := strings.Join(h.faults, "\n"); !strings.Contains(faults, c.fault) || c.fault == "" && faults != "" {
			t.Errorf("%s: got the faults %q, want %q", c.label, faults, c.fault)
		}
	}
}

// The address of a separate network is granted only on the port in that network.
func TestGrantsBySegment(t *testing.T) {
	h := &holder{grants: map[uint16][]netip.Prefix{0: nil, 7: nil}}
	h.entries, _ = runtime.AllowedBy(map[string]string{runtime.LabelAllow: "10.9.1.100 10.47.0.100 172.16.0.0/24"})
	h.grantUsable(testZones)
	const want = "map[0:[10.47.0.100/32 172.16.0.0/24] 7:[10.9.1.100/32 172.16.0.0/24]] []"
	if got := fmt.Sprint(h.grants, h.faults); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestReservations(t *testing.T) {
	k := &Granter{V6: netip.MustParsePrefix("fd00::/64")}
	if got := k.accompanied(netip.MustParsePrefix("fd00::a2f:64/128")); got.String() != "10.47.0.100/32" {
		t.Errorf("the IPv6 address accompanies %v", got)
	}
	for text, want := range map[string]bool{
		"10.47.0.100/32": true, "172.16.0.9/32": true, "10.47.1.0/24": true, "10.9.1.128/25": true,
		"172.16.0.0/24": false, "0.0.0.0/0": false, "10.32.0.0/12": false,
	} {
		if got := reserves(netip.MustParsePrefix(text), testZones); got != want {
			t.Errorf("%s is reserved: %v", text, got)
		}
	}
}

// The operations on subnets agree with those on their addresses.
func TestSubnetOperations(t *testing.T) {
	subnets := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) netip.Prefix {
		return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, rapid.Byte().Draw(t, "byte")}), rapid.IntRange(24, 32).Draw(t, "bits")).Masked()
	}), 0, 5)
	rapid.Check(t, func(t *rapid.T) {
		a := subnets.Draw(t, "a")
		b := subnets.Draw(t, "b")
		left := tidy(without(a, b...))
		both := common(a, b)
		for i := range 256 {
			x := netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})
			if contains(left, x) != (contains(a, x) && !contains(b, x)) || contains(both, x) != (contains(a, x) && contains(b, x)) {
				t.Fatalf("%v: left %v, common %v", x, left, both)
			}
		}
	})
}

func TestWithoutKeepsNeighboursApart(t *testing.T) {
	list := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/25"), netip.MustParsePrefix("10.0.0.128/25"), netip.MustParsePrefix("fd00::/126")}
	const want = "[10.0.0.0/25 10.0.0.128/25 fd00::/127 fd00::2/128]"
	if got := fmt.Sprint(without(list, netip.MustParsePrefix("fd00::3/128"))); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
