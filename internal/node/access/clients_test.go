package access

import (
	"net/netip"
	"testing"

	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/addresses/subnetstest"
	"weave.example/weave/runtime/networks"
)

// A client's addresses come from a network's --ip-range, in both IP versions.
func TestClientAddressesAreInRange(t *testing.T) {
	ring, _ := subnetstest.Rings()
	subnets := &addresses.Subnets{Range: subnetstest.Range, Addresses: ring, Reserved: func(netip.Addr) bool { return false }}
	ps := &Parts{addresses: &addresses.Parts{Subnets: subnets}}
	in := &networks.Network{
		Subnet: netip.MustParsePrefix("10.9.0.0/24"), Range: netip.MustParsePrefix("10.9.0.16/28"),
		Subnet6: netip.MustParsePrefix("fd00:9::/64"), Range6: netip.MustParsePrefix("fd00:9::100/120"),
	}
	got, _, err := ps.takeSeat(t.Context(), in, true)
	if err != nil || !in.Range.Contains(got[0].Addr()) || !in.Range6.Contains(got[1].Addr()) {
		t.Errorf("got %v, %v; want addresses in %s and %s", got, err, in.Range, in.Range6)
	}
}
