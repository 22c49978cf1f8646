package server

import (
	"bytes"
	"net/netip"
	"slices"
	"testing"

	"weave.example/weave/dns"
)

// A client sees only the addresses visible to it. A name without any does not exist for that client.
func TestTold(t *testing.T) {
	client := netip.MustParseAddr("10.48.0.9")
	s := &Server{cfg: Config{Visible: func(client, a netip.Addr) bool { return netip.PrefixFrom(client, 20).Contains(a) }}}
	w := &worker{s: s, client: client}
	here, there := []byte{10, 48, 0, 1}, []byte{10, 32, 0, 1}
	for _, c := range []struct {
		name        string
		addrs, want []byte
		verdict     dns.Verdict
	}{
		{"all", bytes.Join([][]byte{here, here}, nil), bytes.Join([][]byte{here, here}, nil), dns.Answered},
		{"the first", bytes.Join([][]byte{here, there}, nil), here, dns.Answered},
		{"the last", bytes.Join([][]byte{there, here}, nil), here, dns.Answered},
		{"none", there, nil, dns.Unknown},
	} {
		got := w.filter(dns.Answer{Verdict: dns.Answered, Addrs: c.addrs}, dns.TypeA)
		if got.Verdict != c.verdict || !bytes.Equal(got.Addrs, c.want) {
			t.Errorf("%s: %+v", c.name, got)
		}
	}
	targets := []dns.Target{{Name: "a", Addr: netip.AddrFrom4([4]byte(there))}, {Name: "b", Addr: netip.AddrFrom4([4]byte(here))}}
	if got := w.filter(dns.Answer{Verdict: dns.Answered, Targets: targets}, dns.TypeSRV); len(got.Targets) != 1 || got.Targets[0].Name != "b" {
		t.Errorf("targets: %+v", got)
	}
	if got := (&worker{s: &Server{}}).filter(dns.Answer{Verdict: dns.Answered, Addrs: there}, dns.TypeA); len(got.Addrs) != 4 {
		t.Errorf("without a rule: %+v", got)
	}
}

// A client gets the fit holders that it sees, or all that it sees if none of them is fit.
func TestUnfitAreLeftOut(t *testing.T) {
	subnet := netip.MustParsePrefix("10.48.0.0/20")
	w := &worker{s: &Server{}, visible: func(_, a netip.Addr) bool { return a.Is6() || subnet.Contains(a) }}
	one, two, hidden, six := []byte{10, 48, 0, 1}, []byte{10, 48, 0, 2}, []byte{10, 32, 0, 1}, netip.MustParseAddr("fd00::1").AsSlice()
	both := slices.Concat(one, two)
	for _, c := range []struct {
		name    string
		fit     dns.Addresses
		want    []byte
		verdict dns.Verdict
	}{
		{"one is fit", dns.Addresses{V4: slices.Concat(hidden, two)}, two, dns.Answered},
		{"none is fit", dns.Addresses{}, both, dns.Answered},
		{"only a hidden one is fit", dns.Addresses{V4: hidden}, both, dns.Answered},
		{"only one with IPv6 is fit", dns.Addresses{V6: six}, nil, dns.Nothing},
	} {
		got := w.filter(dns.Answer{Verdict: dns.Answered, Addrs: slices.Concat(both, hidden), Fit: &c.fit}, dns.TypeA)
		if got.Verdict != c.verdict || !bytes.Equal(got.Addrs, c.want) {
			t.Errorf("%s: %+v", c.name, got)
		}
	}
	a := dns.Answer{Verdict: dns.Answered, Addrs: both, Fit: &dns.Addresses{V4: one}}
	if n := testing.AllocsPerRun(10, func() { w.filter(a, dns.TypeA) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
	for client, want := range map[[4]byte][]byte{[4]byte(one): one, [4]byte(two): both} {
		replica := &worker{s: w.s, client: netip.AddrFrom4(client)}
		if got := replica.filter(a, dns.TypeA).Addrs; !bytes.Equal(got, want) {
			t.Errorf("the replica %v gets %v, want %v", client, got, want)
		}
	}
	target := func(addr []byte, unfit bool) dns.Target {
		return dns.Target{Addr: netip.AddrFrom4([4]byte(addr)), Unfit: unfit}
	}
	for want, unfit := range map[int]bool{1: false, 2: true} {
		a := dns.Answer{Verdict: dns.Answered, Targets: []dns.Target{target(one, unfit), target(two, true), target(hidden, false)}}
		if got := w.filter(a, dns.TypeSRV).Targets; len(got) != want || got[0] != a.Targets[0] {
			t.Errorf("targets: %+v, want %d", got, want)
		}
	}
}
