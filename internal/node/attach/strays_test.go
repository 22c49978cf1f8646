package attach

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/nodetest"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime/networks"
)

// A port follows its network to a new segment. If the kernel refuses that, the port does not stay on the other network's Ethernet.
func TestFollowNetworks(t *testing.T) {
	for _, refusal := range []error{nil, errors.New("the kernel refuses")} {
		address := netip.MustParsePrefix("10.9.2.5/24")
		b := nodetest.NewBase(t, networks.Network{ID: "older", Name: "mail", Segment: 7}, networks.Network{ID: "younger", Name: "home", Segment: 8})
		parts := Deps{Records: b.Records, Ports: b.Ports, Networks: b.Networks, Log: nodetest.Quiet}
		l := openWithdrawals(WithdrawalsConfig{
			Store: b.Store, Records: b.Records, Ports: b.Ports, Networks: b.Networks, Ways: newWays(parts, nil),
			Releaser: openReleaser(parts), Log: nodetest.Quiet,
		})
		c := nodetest.Container(42, "web")
		b.Records.Put(c.ID, inventory.Record{Name: c.Name, Fixed: []uint16{7}})
		r := ports.Request{
			Owner: c.ID, Target: nodetest.Namespace(c.PID), Segment: 7, Addresses: []netip.Prefix{address},
			Endpoint: ports.Endpoint{Driver: ports.Plugin, ID: "web/eth0", Network: "younger"},
		}
		if _, err := b.Ports.Attach(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		b.Kernel.Wire = func([]netip.Prefix) error { return refusal }
		if err := l.FollowNetworks(t.Context()); err != nil {
			t.Fatal(err)
		}
		saved := ports.SavedPorts(b.Store, "")
		record, _ := b.Records.Get(c.ID)
		withdrawn := l.matching(func(w *withdrawal) bool {
			return w.Network == "home" && strings.Contains(w.Reason, "the kernel refuses")
		})
		switch {
		case refusal == nil && (len(saved) != 1 || saved[0].Segment != 8 || record.Fixed[0] != 8):
			t.Errorf("got the ports %+v and the record %+v, want both in segment 8", saved, record)
		case refusal != nil && (len(saved) > 0 || len(b.Kernel.Interfaces) > 0 || len(withdrawn) != 1):
			t.Errorf("after a refusal, got the ports %+v and %d withdrawals", saved, len(withdrawn))
		}
	}
}
