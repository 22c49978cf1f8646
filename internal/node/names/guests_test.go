package names

import (
	"net/netip"
	"testing"

	"weave.example/weave/dns"
	"weave.example/weave/dns/single"
	"weave.example/weave/peer"
)

// The name server applies the rules to a client that it knows only by its address, in each network that the client sees.
func TestServerChoosesHolders(t *testing.T) {
	l := runLoop(t, openStore(t))
	claims := single.View{Complete: true, Peers: l.Mesh.View.Load().Incarnations(), Own: map[string]single.Claim{
		"shop/db": {ID: "shop/db", Service: "shop/db", Networks: []string{"back"}, Single: true},
	}}
	l.Claims = claims.Indexed
	l.ServiceOf = func(_ peer.Name, id string) string { return id }
	l.HomeOf = func(netip.Addr) string { return "back" }
	must(t, l.Add(t.Context(), []dns.Record{
		record("shop/db", "db", 1), record("spare", "db", 2), record("shop/web", "web", 3), record("blog/web", "web", 4),
	}))
	hidden := func(client byte, name string) []netip.Addr {
		return l.displacedIn(0)(host(client), l.setOf(name), func(netip.Addr) bool { return true })
	}
	expect(t, "addresses of a single name that are hidden before the peers have spoken", len(hidden(9, "db")), "2")
	l.Announce(t.Context())
	if !l.Known() {
		t.Fatal("a host without peers does not know the names")
	}
	expect(t, "hidden from the host", hidden(9, "db"), "[10.32.0.2]")
	expect(t, "hidden from the host", hidden(9, "web"), "[]")
	expect(t, "hidden from shop", hidden(1, "web"), "[10.32.0.4]")

	must(t, l.Add(t.Context(), []dns.Record{record("blog/mail", "mail", 5), record("blog/mail", "blog-mail-1", 5)}))
	expect(t, "hidden of a service that shop lacks", hidden(1, "mail"), "[]")
	l.HasService = func(string) (has, unsure bool) { return false, true }
	expect(t, "hidden of a service that shop may have", hidden(1, "mail"), "[10.32.0.5]")
	expect(t, "hidden of its container", hidden(1, "blog-mail-1"), "[]")
}
