package filter

import (
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestClientCriterion(t *testing.T) {
	d, err := Parse(`
group client name db
group staff  client Phone,laptop-*
group phone  client phone
group remote client *
group near   client * subnet 10.0.1.0/24
group named  name phone
group both   client * name lap*
group host   peer *
group tier   label tier
allow staff -> client
default deny
`)
	if err != nil {
		t.Fatal(err)
	}
	m, db := NewMembers(d), netip.MustParseAddr("10.0.0.9")
	m.Put(Endpoint{ID: "db", Names: []string{"db"}, Addrs: []netip.Addr{db}})
	for _, test := range []struct {
		endpoint     Endpoint
		addr, groups string
		action       Action
	}{
		{Endpoint{Client: "phone", Names: []string{"phone"}}, "10.0.0.1", "[staff phone remote named]", Allow},
		{Endpoint{Client: "laptop-1", Names: []string{"laptop-1"}}, "10.0.1.1", "[staff remote near both]", Allow},
		{Endpoint{Client: "guest", Peer: "p1", Labels: map[string]string{"tier": "x"}}, "10.0.0.2", "[remote]", Deny},
		{Endpoint{Names: []string{"phone"}, Peer: "p1"}, "10.0.1.2", "[named host]", Deny},
		{Endpoint{Host: true, Peer: "p1"}, "10.0.1.3", "[host]", Deny},
	} {
		a := netip.MustParseAddr(test.addr)
		test.endpoint.ID, test.endpoint.Addrs = test.addr, []netip.Addr{a}
		m.Put(test.endpoint)
		if v := m.Explain(a, db, protoTCP, 80); fmt.Sprint(v.From) != test.groups || v.Action != test.action {
			t.Errorf("%+v: %+v, want %s in %s", test.endpoint, v, test.action, test.groups)
		}
	}
	if o := d.Operands[d.Rules[0].From]; !o.Dynamic() || len(o.Nets()) > 0 {
		t.Errorf("%+v does not depend on endpoints", o)
	}
}

// An address of a site is in a group exactly if a client with that address and no other property would be.
func TestWithSites(t *testing.T) {
	subnets := []string{"192.168.0.0/16", "192.168.7.0/24", "192.168.7.128/25", "192.168.8.0/24", "fd07::/64"}
	addrs := []string{"192.168.1.1", "192.168.7.1", "192.168.7.129", "192.168.8.1", "fd07::1", "10.0.0.1"}
	line := rapid.Custom(func(t *rapid.T) string {
		return "group " + rapid.SampledFrom([]string{"a", "b"}).Draw(t, "group") +
			rapid.SampledFrom([]string{" client *", " client office", " client sh?p,phone", " name office"}).Draw(t, "who") +
			rapid.SampledFrom([]string{"", "", " peer *", " label x", " subnet 192.168.7.0/24", " subnet 192.168.7.128/25,fd00::/8"}).Draw(t, "and") + "\n"
	})
	rapid.Check(t, func(t *rapid.T) {
		text := "group a name x\ngroup b name x\nallow a -> b\ndefault deny\n"
		for _, l := range rapid.SliceOfN(line, 0, 6).Draw(t, "lines") {
			text += l
		}
		nets := rapid.SliceOfN(rapid.Map(rapid.SampledFrom(subnets), netip.MustParsePrefix), 0, 2)
		sites := rapid.MapOf(rapid.SampledFrom([]string{"office", "shop", "lab"}), nets).Draw(t, "sites")
		d, err := Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		got := d.WithSites(sites)
		d.WithSites(map[string][]netip.Prefix{"office": {netip.MustParsePrefix("10.0.0.0/8")}}) // must not change got
		if fresh, _ := Parse(text); !reflect.DeepEqual(d, fresh) || !reflect.DeepEqual(got, fresh.WithSites(sites)) {
			t.Fatal("the document was modified, or the result varies")
		}
		m := NewMembers(got)
		for _, text := range addrs {
			a := netip.MustParseAddr(text)
			for g, group := range d.Groups { // group g is also operand g
				want := false
				for name, nets := range sites {
					want = want || contains(nets, a) && slices.ContainsFunc(group.Terms, func(t Term) bool { return t.Matches(&Endpoint{Client: name}, a) })
				}
				if inGroup := slices.Contains(m.groupsOf(a), group.Name); inGroup != want || m.inside(g, a) != want {
					t.Fatalf("%s in %s: group %t, operand %t, want %t", a, group.Name, inGroup, m.inside(g, a), want)
				}
			}
		}
	})
}
