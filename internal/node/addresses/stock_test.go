package addresses

import (
	"fmt"
	"net/netip"
	"testing"

	"weave.example/weave/internal/node/addresses/subnetstest"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// The host on which Docker chooses addresses acquires the lowest ones, once, and keeps them from the default network.
func TestStockLow(t *testing.T) {
	_, two := subnetstest.Rings()
	b := &subnetstest.Borrower{Ring: two, Got: map[netip.Addr]bool{}}
	s, all := open(b), networks.List{{Subnet: netip.MustParsePrefix("172.18.0.0/16")}}
	s.StockLow(all)
	if b.CutOff = true; s.restock(t.Context(), all) == nil || b.Asks > 0 || !s.LacksLow(all[0]) {
		t.Errorf("%d requests to an unreachable host", b.Asks)
	}
	if b.CutOff = false; s.restock(t.Context(), all) != nil || b.Asks != lowStock {
		t.Fatalf("%d requests", b.Asks)
	}
	second, last := netip.MustParsePrefix("172.18.0.2/16"), map[netip.Addr]bool{}
	if s.AddStocked(last); !s.OwnsTicket(second) || !last[tickets{second.Masked(), span}.of(second.Addr())] {
		t.Errorf("%s is not kept for Docker", second)
	}
	if b.CutOff = true; s.LacksLow(all[0]) {
		t.Error("the host still depends on the other")
	}
	clear(b.Got) // another host has claimed them
	if b.CutOff = false; s.restock(t.Context(), all) != nil || b.Asks != lowStock {
		t.Errorf("%d requests after the second round", b.Asks)
	}
}

func TestLowOf(t *testing.T) {
	p, a := netip.MustParsePrefix, netip.MustParseAddr
	for want, s := range map[string]runtime.NetworkSubnet{
		"32 10.9.0.2/16 10.9.0.34/16": {Prefix: p("10.9.0.0/16"), Gateway: a("10.9.0.1")},
		"4 10.9.0.1/29 10.9.0.5/29":   {Prefix: p("10.9.0.0/29")},
		"8 10.9.7.0/16 10.9.7.7/16":   {Prefix: p("10.9.0.0/16"), Range: p("10.9.7.0/28")},
		"32 fd00::2/64 fd00::21/64":   {Prefix: p("fd00::/64"), Gateway: a("fd00::1")},
	} {
		list := lowOf(networks.Asked("", runtime.EngineNetwork{Subnets: []runtime.NetworkSubnet{s}, Reserved: map[string]netip.Addr{"printer": a("10.9.0.3")}}))
		if got := fmt.Sprint(len(list), list[0], list[len(list)-1]); got != want {
			t.Errorf("%v: %s, want %s", s, got, want)
		}
	}
}
