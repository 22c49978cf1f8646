package server

import (
	"bytes"
	"net/netip"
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
