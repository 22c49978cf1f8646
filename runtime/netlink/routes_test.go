package netlink

import (
	"net/netip"
	"slices"
	"testing"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/netns"
)

// A routing table counts only if a rule selects it, and only for that rule's destinations.
func TestRoutesOfTables(t *testing.T) {
	h := host(t)
	lo, err := h.ns.LinkByName("lo")
	must(t, err)
	must(t, h.ns.LinkSetUp(lo))
	for i, r := range []struct {
		route string
		rule  func(r *vnl.Rule)
	}{
		{"10.1.0.0/16", func(*vnl.Rule) {}},
		{"10.2.0.0/16", func(r *vnl.Rule) { r.Src = netns.IPNet(netip.MustParsePrefix("192.0.2.1/32")) }},
		{"10.3.0.0/16", func(r *vnl.Rule) { r.Mark = 7 }},
		{"10.4.0.0/16", func(r *vnl.Rule) { r.Mark, r.Invert = 7, true }},
		{"10.5.0.0/16", func(r *vnl.Rule) { r.IifName = "eth0" }},
		{"0.0.0.0/0", func(r *vnl.Rule) { r.Dst = netns.IPNet(netip.MustParsePrefix("10.6.0.0/16")) }},
		{"10.7.0.0/16", nil},
	} {
		table := 1000 + i
		must(t, h.ns.RouteAdd(&vnl.Route{LinkIndex: lo.Attrs().Index, Dst: netns.IPNet(netip.MustParsePrefix(r.route)), Scope: vnl.SCOPE_LINK, Table: table}))
		if r.rule == nil {
			continue
		}
		rule := vnl.NewRule()
		rule.Family, rule.Table, rule.Priority = unix.AF_INET, table, table
		r.rule(rule)
		must(t, h.ns.RuleAdd(rule))
	}
	routes, err := h.ns.routes()
	must(t, err)
	var got []string
	for _, r := range routes {
		if r.Prefix.Addr().Is4() {
			got = append(got, r.Prefix.String()+" "+r.Device)
		}
	}
	slices.Sort(got)
	if want := []string{"10.1.0.0/16 lo", "10.4.0.0/16 lo", "10.6.0.0/16 lo"}; !slices.Equal(got, want) {
		t.Errorf("%q, not %q", got, want)
	}
}

// The subnet of a bridge with only veths is local. That of any other interface is not.
func TestLocals(t *testing.T) {
	h := host(t)
	add := func(l vnl.Link, cidr string) vnl.Link {
		t.Helper()
		must(t, h.ns.LinkAdd(l))
		l, err := h.ns.LinkByName(l.Attrs().Name)
		must(t, err)
		if cidr != "" {
			must(t, h.ns.AddrAdd(l, &vnl.Addr{IPNet: netns.IPNet(netip.MustParsePrefix(cidr))}))
		}
		must(t, h.ns.LinkSetUp(l))
		return l
	}
	named := func(name string) vnl.LinkAttrs {
		a := vnl.NewLinkAttrs()
		a.Name = name
		return a
	}
	docker := add(&vnl.Bridge{LinkAttrs: named("docker0")}, "172.17.0.1/16")
	must(t, h.ns.LinkSetMaster(add(&vnl.Veth{LinkAttrs: named("c0"), PeerName: "c1"}, ""), docker))
	lan := add(&vnl.Bridge{LinkAttrs: named("br0")}, "192.0.2.1/24")
	must(t, h.ns.LinkSetMaster(add(&vnl.Vxlan{LinkAttrs: named("eth0"), VxlanId: 7, Port: 4789}, ""), lan))
	add(&vnl.Veth{LinkAttrs: named("eth1"), PeerName: "far"}, "198.51.100.1/24")
	got, err := h.Locals()
	must(t, err)
	for cidr, want := range map[string]bool{
		"172.17.0.0/16": true, "192.0.2.1/32": true, "192.0.2.0/24": false, "198.51.100.1/32": true, "198.51.100.0/24": false,
	} {
		if slices.Contains(got, netip.MustParsePrefix(cidr)) != want {
			t.Errorf("%s: want %v, in %v", cidr, want, got)
		}
	}
}
