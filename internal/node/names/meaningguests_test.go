package names

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/dns"
	"weave.example/weave/dns/single"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/nodetest"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

func TestContainersComeFirst(t *testing.T) {
	b := nodetest.NewBase(t,
		networks.Network{ID: "1", Name: "front", Segment: 1, Subnet: netip.MustParsePrefix("10.1.0.0/24")},
		networks.Network{ID: "2", Name: "shop", Segment: 2, Subnet: netip.MustParsePrefix("10.2.0.0/24")})
	b.Attach(t, asking, 0, "10.0.0.9/24")
	b.Attach(t, asking, 1, "10.1.0.9/24")
	b.Attach(t, asking, 2, "10.2.0.9/24")
	rs := testResolver(t, b, &engine{
		neighbours: map[string][]Neighbour{"bridged": {{ID: "local", Network: "zoo"}}},
		order:      []runtime.Endpoint{{Network: "front"}, {Network: "shop"}, {Network: "zoo"}},
	})
	rs.Names.Visible = func(segment uint16, _, a netip.Addr) bool { return uint16(a.As4()[1]) == segment }
	rs.Names.HealthOf = func(id string) string { return map[string]string{"10.2.0.2": "unhealthy"}[id] }
	rs.Claims = (single.View{Complete: true, Peers: rs.Names.Mesh.View.Load().Incarnations(), Own: map[string]single.Claim{
		"a": {ID: "10.2.0.1", Service: "p/down", Networks: []string{"front", "shop"}, Aliases: []string{"alias"}, Single: true},
		"b": {ID: "10.0.0.1", Service: "one", Networks: []string{"weave"}, Single: true},
		"c": {ID: "c", Service: "foreign", Networks: []string{"other"}, Single: true},
		"d": {ID: "d", Service: "copy", Networks: []string{"shop"}, Single: true, Copy: true},
	}}).Indexed
	rs.Names.Claims = rs.Claims
	rs.Names.Announce(t.Context())
	guests := map[string]string{"192.0.2.1": api.Extern, "10.2.0.7": api.HostOwner, "10.1.0.7": ClientPrefix + "1", "10.0.0.7": ServiceOwner}
	const unclaimed = "the engine's"
	for _, c := range []struct{ name, holders, want string }{
		{"running", "10.2.0.1 192.0.2.1 10.2.0.7 10.1.0.7 10.0.0.7", "10.2.0.1"},
		{"unhealthy", "10.2.0.2 192.0.2.1", "10.2.0.2"},
		{"down", "192.0.2.1 10.2.0.7 10.0.0.1", ""},
		{"alias", "10.2.0.1 192.0.2.1", "10.2.0.1"},
		{"one", "10.0.0.1 192.0.2.1 10.0.0.7", "10.0.0.1"},
		{"replicas", "10.0.0.1 192.0.2.1", "10.0.0.1 192.0.2.1"},
		{"foreign", "10.3.0.1 192.0.2.1", "192.0.2.1"},
		{"copy", "192.0.2.1", "192.0.2.1"},
		{"host", "10.2.0.7 10.0.0.1", "10.2.0.7"},
		{"bridged", "192.0.2.1", unclaimed},
	} {
		holders := strings.Fields(c.holders)
		for _, a := range holders {
			r := dns.Record{Name: c.name + ".weave.local", OwnerID: a, Addr: netip.MustParseAddr(a)}
			if owner := guests[a]; owner != "" {
				r.OwnerID = owner
			}
			if err := rs.Names.Add(t.Context(), []dns.Record{r}); err != nil {
				t.Fatal(err)
			}
		}
		got := unclaimed
		if _, sees := (asker{Resolver: rs, target: nodetest.Namespace(asking.PID)}).Means(c.name, ""); sees != nil {
			got = strings.Join(slices.DeleteFunc(holders, func(a string) bool { return !sees(netip.MustParseAddr(a)) }), " ")
		}
		if got != c.want {
			t.Errorf("%s means %q, want %q", c.name, got, c.want)
		}
	}
}
