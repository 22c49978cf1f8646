package ports_test

import (
	"net/netip"
	"testing"

	"weave.example/weave/internal/node/nodetest"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime/networks"
)

// A port of the default network belongs to a shared network only if a driver says so.
func TestNetworkOf(t *testing.T) {
	ns := nodetest.NewBase(t,
		networks.Network{ID: "id-a", Name: "shared", Subnet: netip.MustParsePrefix("10.32.0.0/12")},
		networks.Network{ID: "id-b", Name: "apart", Segment: 3},
	).Networks
	ns.Alias("a", "id-a")
	ns.Alias("b", "id-b")
	for _, c := range []struct {
		segment uint16
		e       ports.Endpoint
		want    string
	}{
		{0, ports.Endpoint{}, ""},
		{0, ports.Endpoint{Driver: ports.Plugin, Network: "id-a"}, "shared"},
		{0, ports.Endpoint{Driver: ports.Docker, Network: "a"}, "shared"},
		{0, ports.Endpoint{Driver: ports.Docker, Network: "b"}, ""},
		{3, ports.Endpoint{}, "apart"},
		{4, ports.Endpoint{}, ""},
	} {
		if got := ns.Of(c.segment, c.e).Name; got != c.want {
			t.Errorf("%d, %+v: got %q, want %q", c.segment, c.e, got, c.want)
		}
	}
}
