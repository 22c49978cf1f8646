package netnstests

import (
	"strings"
	"testing"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
)

// A client finds a name in one of its networks as NAME.NETWORK. All other such names are the upstream server's. It finds those networks' wildcards too.
func TestClientNamesByNetwork(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	n := newClientNet(t, "root", "--dns-upstream", "127.0.0.1")
	g := n.gates[0]
	serveOutside(t, g.Host, "127.0.0.1", "192.0.2.80")
	for _, row := range [][3]string{{"shop", "Shop_front", "10.9.1.0/24"}, {"db", "example.com", "10.9.2.0/24"}, {"vault", "closed", "10.9.3.0/24"}} {
		n.create(t, row[1], row[2])
		n.start(t, g, row[0], row[1])
		g.does(t, "dns-add", n.parties[row[0]].ip, "-h", "api.weave.local")
		g.does(t, "dns-add", n.parties[row[0]].ip, "-h", "*."+row[0]+".weave.local")
	}
	c := n.install(t, n.add(t, g, "laptop", words("--network Shop_front --network example.com --network weave")...), n.NewDevice)
	c.tap(t)
	server := c.config.DNS[0].String()
	for name, want := range map[string][]string{
		"api.shop_front.":  {n.parties["shop"].ip},
		"api.example.com.": {n.parties["db"].ip},
		g.web + ".weave.":  {n.parties[g.web].ip},
		"www.example.com.": {"192.0.2.80"},
		"db.shop_front.":   nil,
		"shop.weave.":      nil,
		"vault.closed.":    nil,
	} {
		findsAt(t, c.NS, server, name, mdns.TypeA, want...)
	}
	findsAt(t, c.NS, server, "a.shop.weave.local.", mdns.TypeA, n.parties["shop"].ip)
	findsAt(t, c.NS, server, "a.vault.weave.local.", mdns.TypeA)
	findsAt(t, c.NS, server, "shop.Shop_front.", mdns.TypeAAAA, n.parties["shop"].ip6)
}

// weave warns if a site or a network in AllowedIPs contains the client's endpoint.
func TestClientEndpointInAllowedIPs(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	n := newClientNet(t, "root")
	g := n.gates[0]
	n.create(t, "front", "10.9.1.0/24")
	for _, row := range [][2]string{
		{"add lan --route 10.99.0.0/24", ""},
		{"add a", "10.99.0.0/24"},
		{"enable a --network weave", "10.99.0.0/24"},
		{"enable a --network front", ""},
		{"add b --no-sites", ""},
		{"add c --exit", ""},
		{"add d --endpoint 192.0.2.1", ""},
		{"add e --network front --endpoint 10.9.1.7", "10.9.1.0/24"},
	} {
		r := g.weave(words("client %s", row[0])...)
		if r.RC != 0 || strings.Contains(r.Stderr, row[1]+" in AllowedIPs contains the endpoint") != (row[1] != "") {
			t.Errorf("%s: %v; want a warning about %q", row[0], r, row[1])
		}
	}
}
