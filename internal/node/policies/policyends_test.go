package policies

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"weave.example/weave/peer"
	"weave.example/weave/stack/policy"
)

func TestPair(t *testing.T) {
	// An end is ADDRESS/LENGTH. It is in segment 1 if "+" precedes it.
	ends := func(text string) (list []end) {
		for word := range strings.FieldsSeq(text) {
			p := netip.MustParsePrefix(strings.TrimPrefix(word, "+"))
			list = append(list, end{addr: p.Addr(), link: &policy.Link{Segment: uint16(strings.Count(word, "+")), Bits: uint8(p.Bits())}})
		}
		return list
	}
	for _, c := range []struct {
		name, from, to, want string
		least                distance
	}{
		{"the first of two addresses", "10.44.0.0/12", "10.2.1.1/24 10.32.0.2/12", "10.44.0.0 10.2.1.1", direct},
		{"the first of the source", "10.2.1.1/24 10.32.0.2/12", "10.44.0.0/12", "10.2.1.1 10.44.0.0", direct},
		{"IPv4 before IPv6", "fd00::1/64 10.2.1.1/24", "fd00::2/64 10.2.2.1/24", "10.2.1.1 10.2.2.1", direct},
		{"the common family", "fd00::1/64", "10.2.2.1/24 fd00::2/64", "fd00::1 fd00::2", direct},
		{"no common subnet", "10.2.1.1/24", "10.2.2.1/24 10.2.3.1/24", "10.2.1.1 10.2.2.1", routed},
		{"the common network", "+10.9.0.1/24", "10.2.1.1/24 +10.8.0.2/24 +10.9.0.2/24", "10.9.0.1 10.9.0.2", direct},
		{"no common network", "+10.9.0.1/24", "10.2.1.1/24 10.9.0.2/24", "10.9.0.1 10.2.1.1", apart},
	} {
		a, b, least, ok := pair(ends(c.from), ends(c.to))
		if got := a.addr.String() + " " + b.addr.String(); !ok || got != c.want || least != c.least {
			t.Errorf("%s: got %s at distance %d (%t), want %s at distance %d", c.name, got, least, ok, c.want, c.least)
		}
	}
	if a, b, _, ok := pair(ends("10.2.1.1/24"), ends("fd00::2/64")); ok {
		t.Errorf("without a common family: got %v and %v, want no pair", a.addr, b.addr)
	}
}

// A name wins over the start of another container's ID.
func TestFindPrefersNames(t *testing.T) {
	l := &Loop{known: map[endKey]policy.Endpoint{
		{id: "0123456789abcdef"}: {Addrs: []netip.Addr{netip.MustParseAddr("10.32.0.1")}},
		{id: "fedcba9876543210"}: {Addrs: []netip.Addr{netip.MustParseAddr("10.32.0.2")}, Names: []string{"0123456789ab"}},
	}}
	for text, want := range map[string]string{"0123456789ab": "10.32.0.2", "0123456789abc": "10.32.0.1", "fedcba": "10.32.0.2", "fed": ""} {
		got := ""
		if ends, err := l.find(text); err == nil {
			got = ends[0].addr.String()
		}
		if got != want {
			t.Errorf("%s is %q, want %q", text, got, want)
		}
	}
}

func TestAddressesAtHost(t *testing.T) {
	one, two := peer.Name{2, 0, 0, 0, 0, 1}, peer.Name{2, 0, 0, 0, 0, 2}
	named := func(name, addr string, segment uint16) policy.Endpoint {
		return policy.Endpoint{Names: []string{name}, Addrs: []netip.Addr{netip.MustParseAddr(addr)}, Links: []policy.Link{{Segment: segment}}}
	}
	l := &Loop{nicknames: map[peer.Name]string{one: "one", two: "two"}, known: map[endKey]policy.Endpoint{
		{one, "a"}: named("web", "10.32.0.1", 0),
		{two, "b"}: named("web", "10.32.0.2", 0),
		{two, "c"}: named("apart", "10.32.0.1", 1),
		{two, "e"}: named("db", "10.32.0.5", 0),
		{two, "f"}: named("db", "10.32.0.6", 0),
		{two, "d"}: named("odd@one", "10.32.0.4", 0),
	}}
	for text, want := range map[string]string{
		"web@one": "10.32.0.1", "web@two": "10.32.0.2", "web@" + two.String(): "10.32.0.2", "10.32.0.2@two": "10.32.0.2", "odd@one": "10.32.0.4",
		"web": "10.32.0.1 10.32.0.2", "db@two": "10.32.0.5 10.32.0.6", "web@three": "", "10.32.0.2@one": "", "apart@two": "",
	} {
		if got := fmt.Sprint(l.addressesIn([]uint16{0}, text)); got != "["+want+"]" {
			t.Errorf("%s has %s, want [%s]", text, got, want)
		}
	}
	if _, err := l.find("db@two"); err == nil || !strings.HasSuffix(err.Error(), ": 10.32.0.5, 10.32.0.6") {
		t.Errorf("two replicas: got %v, want an error with their addresses", err)
	}
}
