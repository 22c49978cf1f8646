package names

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/dns"
)

func textsOf(records []dns.Record) (list []string) {
	for _, r := range records {
		list = append(list, fmt.Sprint(r.Name, " ", r.Addr, " ", len(r.Services), " ", r.Role == dns.Added))
	}
	return list
}

// Without a name, dns-add leaves a namespace's names at their addresses.
func TestExtended(t *testing.T) {
	a := netip.MustParseAddr("10.0.0.1")
	b := netip.MustParseAddr("10.0.0.2")
	c := netip.MustParseAddr("10.0.0.3")
	had := []dns.Record{{Name: "one", Addr: a}, {Name: "both", Addr: a, Role: dns.Added}, {Name: "both", Addr: b, Role: dns.Added}}
	for want, got := range map[string][]dns.Record{
		"": extended(had, nil, nil),
		"one 10.0.0.1 1 false, both 10.0.0.1 1 true, both 10.0.0.2 1 true": extended(had, nil, []dns.Service{{Proto: "tcp", Port: 80}}),
		"one 10.0.0.3 0 false, both 10.0.0.3 0 true":                       extended(had, []netip.Addr{c}, nil),
	} {
		if got := strings.Join(textsOf(got), ", "); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// A name that was added by hand stays that, and has only the latest services.
func TestRecordsFor(t *testing.T) {
	a := netip.MustParseAddr("10.0.0.1")
	b := netip.MustParseAddr("::ffff:10.0.0.2")
	had := []dns.Record{{Name: "WEB", Addr: a, Role: dns.Added, Services: []dns.Service{{Port: 1}}, Hosts: []string{"abc"}}}
	got := recordsFor([]string{"web"}, []netip.Addr{a, b}, dns.Record{Role: dns.Own}, had)
	if want := []string{"web 10.0.0.1 0 true", "web 10.0.0.2 0 false"}; !slices.Equal(textsOf(got), want) || len(got[0].Hosts) != 1 {
		t.Errorf("got %+v, want %q and the host name", got, want)
	}
}
