package addresses

import (
	"net/netip"
	"testing"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

func TestProjectSharedByAccident(t *testing.T) {
	project := map[string]string{"com.docker.compose.project": "vpn"}
	for _, c := range []struct {
		networks.Network
		problems int
	}{
		{networks.Network{Shared: true, Labels: project}, 1},
		{networks.Network{Shared: true, Labels: project, Options: map[string]string{runtime.OptionShared: "true"}}, 0},
		{networks.Network{Shared: true}, 0},
		{networks.Network{Labels: project}, 0},
	} {
		if got := moreOpen(c.Network); len(got) != c.problems {
			t.Errorf("%+v: %q", c.Network, got)
		}
	}
}

func TestCheckBypass(t *testing.T) {
	subnet := netip.MustParsePrefix("172.22.1.0/24")
	for addresses, want := range map[string]bool{"172.22.1.253/32": true, "172.22.1.0/24": true, "172.16.0.0/12": false, "10.99.0.2/32": false} {
		read := func() []runtime.Refusal { return []runtime.Refusal{{Addresses: netip.MustParsePrefix(addresses)}} }
		if err := CheckBypass(networks.Network{Segment: 1, Subnet: subnet}, read); (err != nil) != want {
			t.Errorf("%s: %v", addresses, err)
		}
		for _, n := range []networks.Network{{Segment: 1, Subnet: subnet, Internal: true}, {Subnet: subnet, Shared: true}} {
			if err := CheckBypass(n, read); err != nil {
				t.Errorf("%s, %+v: %v", addresses, n, err)
			}
		}
	}
}
