package policies

import (
	"net/netip"
	"strings"
	"testing"

	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/networks"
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

// A word stands for the addresses of one container. An address need not be a container's.
func TestFind(t *testing.T) {
	one, two := peer.Name{2, 0, 0, 0, 0, 1}, peer.Name{2, 0, 0, 0, 0, 2}
	l := &Enforcer{Table: members.New(func() *networks.View { return &networks.View{Networks: networks.List{{Name: "back", Segment: 1}}} })}
	l.Table.SetNickname(one, "one")
	l.Table.SetNickname(two, "two")
	put := func(host peer.Name, id, name string, addrs ...string) { // the second address is in segment 1
		e := policy.Endpoint{ID: id, Names: strings.Fields(name)}
		for i, a := range addrs {
			e.Addrs, e.Links = append(e.Addrs, netip.MustParseAddr(a)), append(e.Links, policy.Link{Segment: uint16(i)})
		}
		l.Table.Put(members.Key{Origin: host, ID: id}, e)
	}
	put(one, "0123456789abcdef", "", "10.32.0.8")
	put(one, "fedcba9876543210", "0123456789ab", "10.32.0.9")
	put(one, "a", "web", "10.32.0.1")
	put(two, "b", "web", "10.32.0.2")
	put(two, "c", "both", "10.32.0.3", "10.32.0.1")
	put(two, "d", "odd@one", "10.32.0.4")
	put(two, "e", "db", "10.32.0.5")
	put(two, "f", "db", "10.32.0.6")
	put(peer.Name{}, "phone", "phone", "10.32.0.7")
	for word, want := range map[string]string{
		"0123456789ab": "10.32.0.9", "0123456789abc": "10.32.0.8", "fedcba": "10.32.0.9", "fed": `no container is called "fed"`,
		"web@one": "10.32.0.1", "web@two": "10.32.0.2", "web@" + two.String(): "10.32.0.2", "10.32.0.2@two": "10.32.0.2", "odd@one": "10.32.0.4",
		"both": "10.32.0.3 10.32.0.1", "both.back": "10.32.0.1", "PHONE": "10.32.0.7", "192.0.2.1": "192.0.2.1", "10.32.0.1": "10.32.0.1 10.32.0.1",
		"web": ": web@one, web@two", "db@two": ": 10.32.0.5, 10.32.0.6", "web@three": `no host "three"`, "10.32.0.2@one": "no container", "one": "no container",
	} {
		var got []string
		ends, err := l.find(word, nil)
		for _, e := range ends {
			got = append(got, e.addr.String())
		}
		if err == nil && strings.Join(got, " ") != want || err != nil && (want[0] == '1' || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s is %q, %v; want %s", word, got, err, want)
		}
	}
}
