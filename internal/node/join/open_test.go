package join

import (
	"net/netip"
	"testing"

	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/nodetest"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/node/wiring"
)

// An address of the host itself can conflict with a network's, even if no allocator has given it out.
func TestExposedHostHasPast(t *testing.T) {
	b := nodetest.NewBase(t)
	ps := &Parts{
		Daemon: &part.Daemon{Store: b.Store}, wiring: &wiring.Parts{Ports: b.Ports}, inventory: &inventory.Parts{Records: b.Records},
		attach: &attach.Parts{Withdrawals: &attach.Withdrawals{WithdrawalsConfig: attach.WithdrawalsConfig{Records: b.Records}}},
	}
	if ps.HasPast() {
		t.Error("a new host has a past")
	}
	b.Records.SetHost([]inventory.HostInterface{{Addresses: []netip.Prefix{netip.MustParsePrefix("10.2.0.1/24")}}})
	if !ps.HasPast() {
		t.Error("an exposed host has no past")
	}
}
