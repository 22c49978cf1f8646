package networks

import (
	"cmp"
	"net/netip"
	"testing"
)

func TestList(t *testing.T) {
	p, a := netip.MustParsePrefix, netip.MustParseAddr
	l := List{
		{ID: "1", Name: "web", Segment: 1, Subnet: p("10.1.0.0/24"), Fault: "it was removed"},
		{ID: "2", Name: "web", Segment: 2, Subnet: p("10.1.0.0/24"), Subnet6: p("fd00::/64"), Aliases: []string{"22"}},
		{ID: "3", Name: "torn", Segment: 3, Subnet: p("10.3.0.0/24"), Fault: "it conflicts"},
		{ID: "4", Name: "part", Shared: true, Subnet: p("10.32.1.0/24")},
	}
	for i, c := range []struct {
		got  *Network
		want string
	}{
		{l.Get("web"), "2"},
		{l.Get("22"), "2"},
		{l.Get("1"), "1"},
		{l.Get("torn"), ""},
		{l.Find("torn"), "3"},
		{l.Find(""), ""},
		{l.Home(a("10.1.0.1")), "2"},
		{l.Home(a("fd00::1")), "2"},
		{l.Home(a("10.3.0.1")), "3"},
		{l.Home(a("10.32.1.1")), ""},
		{l.At(1, netip.Addr{}), "1"},
		{l.At(0, a("10.32.1.1")), "4"},
		{l.At(0, a("10.1.0.1")), ""},
	} {
		if got := cmp.Or(c.got, &Network{}).ID; got != c.want {
			t.Errorf("case %d: got %q, want %q", i, got, c.want)
		}
	}
	if got := l.NameAt(0, a("10.32.2.1")) + l.NameAt(9, a("10.1.0.1")); got != "weave#9" {
		t.Errorf("got %s", got)
	}
	if back := Asked("docker", l[1].ForEngine()); back.Subnet != l[1].Subnet || back.Subnet6 != l[1].Subnet6 || back.Name != "web" {
		t.Errorf("got %+v", back)
	}
}
