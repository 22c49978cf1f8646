package filter

import (
	"net/netip"
	"strings"
	"testing"
)

// An allowed address has the rights that all of its holders have, and the denials of any.
func TestAllowedAddresses(t *testing.T) {
	const groups = "group lb label app=lb\ngroup one name one\ngroup two name two\ngroup router name router\n" +
		"group printers name router subnet 192.168.7.16/28\n"
	holder := func(name, app string, subnets ...string) (h Holder) {
		h.Endpoint = Endpoint{ID: name, Names: []string{name}, Labels: map[string]string{"app": app}}
		for _, s := range subnets {
			h.Allowed = append(h.Allowed, netip.MustParsePrefix(s))
		}
		return h
	}
	holders := []Holder{
		holder("one", "lb", "10.47.0.100/32", "10.47.0.101/32", "192.168.7.200/32"),
		holder("two", "lb", "10.47.0.100/32"),
		holder("router", "", "192.168.7.0/24"),
	}
	client := netip.MustParseAddr("10.32.0.9")
	for rules, want := range map[string]string{
		"allow * -> lb\ndefault deny":                  "10.47.0.100 10.47.0.101",
		"allow * -> one\ndefault deny":                 "10.47.0.101",
		"allow * -> one,two\ndefault deny":             "10.47.0.100 10.47.0.101",
		"allow * -> one\ndeny * -> two\ndefault allow": "10.47.0.101 10.47.0.102 192.168.7.1 192.168.7.17 192.168.7.200",
		"deny * -> one\ndefault allow":                 "10.47.0.102 192.168.7.1 192.168.7.17",
		"allow * -> router\ndefault deny":              "192.168.7.1 192.168.7.17",
		"allow * -> printers\ndefault deny":            "192.168.7.17",
		"allow * -> 10.47.0.100\ndefault deny":         "10.47.0.100",
	} {
		doc, err := Parse(groups + rules)
		if err != nil {
			t.Fatal(err)
		}
		m := NewMembers(doc.WithAllowed(doc.Allowed(holders)))
		var got []string
		for _, a := range list("10.47.0.100", "10.47.0.101", "10.47.0.102", "192.168.7.1", "192.168.7.17", "192.168.7.200") {
			if m.Decide(client, a, protoTCP, 80).Action == Allow {
				got = append(got, a.String())
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q lets a client reach %v, want %s", rules, got, want)
		}
	}
}

func TestGuardAllows(t *testing.T) {
	subnets := []netip.Prefix{netip.MustParsePrefix("10.0.0.100/32"), netip.MustParsePrefix("fd00:7::/64")}
	g := NewGuard(ownMAC, list("10.0.0.1")).Allowing(subnets)
	for _, c := range []struct {
		pass          bool
		frame         []byte
		what, address string
	}{
		{true, udp("10.0.0.1", "10.0.0.2", 1, 2), "its own", "10.0.0.1"},
		{true, udp("10.0.0.100", "10.0.0.2", 1, 2), "IPv4", "10.0.0.100"},
		{true, tagged(0x8100, udp("10.0.0.100", "10.0.0.2", 1, 2)), "in a VLAN", "10.0.0.100"},
		{true, arp(ownMAC, "10.0.0.100", "10.0.0.100"), "gratuitous ARP", "10.0.0.100"},
		{true, nd(136, "fd00:7::9", "fd00:7::9", 2, ownMAC), "advertisement", "fd00:7::9"},
		{false, udp("10.0.0.101", "10.0.0.2", 1, 2), "the next address", "10.0.0.101"},
		{false, from(otherMAC, udp("10.0.0.100", "10.0.0.2", 1, 2)), "another's MAC", "10.0.0.100"},
		{false, nd(136, "fd00:7::9", "fd00::2", 2, ownMAC), "advertisement of another", "fd00:7::9"},
		{false, nd(134, "fd00:7::9", "fd00::2", 0, ownMAC), "as a router", "fd00:7::9"},
	} {
		if _, source := SourceOf(c.frame); g.Check(c.frame) != c.pass || source.String() != c.address {
			t.Errorf("%s: passes is %v, and the source %v", c.what, g.Check(c.frame), source)
		}
	}
}

func TestVRRPIsANumber(t *testing.T) {
	_, err := Parse("allow * -> 224.0.0.18 vrrp\ndefault deny")
	if err == nil || !strings.Contains(err.Error(), "224.0.0.18,ff02::12 112") {
		t.Errorf("got %v, want the rule with the protocol's number", err)
	}
}
