package names

import (
	"net/netip"
	"testing"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
)

func TestNearest(t *testing.T) {
	l := runLoop(t, openStore(t))
	must(t, l.Add(t.Context(), []dns.Record{
		record("a", "web", 1), record("b", "web", 2), record("c", "job", 3), record(api.Extern, "web", 3), record(api.Extern, "web", 4),
	}))
	web := []string{"web"}
	expect(t, "with an external address", l.Nearest(web, []netip.Addr{host(1), host(3), host(4)}), "[10.32.0.1 10.32.0.3]")
	expect(t, "without a local one in the network", l.Nearest(web, []netip.Addr{host(4), host(5)}), "[10.32.0.4 10.32.0.5]")
	expect(t, "without names", (*Server)(nil).Nearest(web, []netip.Addr{host(4)}), "[10.32.0.4]")
	expect(t, "of another host", l.isLocal(dns.Owned{Origin: otherHost, Entry: &dns.Entry{Record: new(record("d", "web", 5))}}), "false")
}
