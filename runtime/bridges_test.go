package runtime

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestFindBridges(t *testing.T) {
	for _, c := range []struct {
		links, named []string
		want         Bridges
	}{
		{[]string{"eth0", "br0", "vmbr0", "br-lan", "br-ex", "br-datacenter01"}, nil, Bridges{Others: []string{"br-datacenter01", "br-ex", "br-lan"}}},
		{[]string{"br-0123456789ab"}, nil, Bridges{}},
		{[]string{"cni-podman0"}, []string{"docker0", "podman1", "", "no-interface-is-so-long"}, Bridges{}},
		{[]string{"br-shop"}, []string{"shop0", "br-shop", "shop0"}, Bridges{Named: []string{"br-shop", "shop0"}}},
	} {
		if diff := cmp.Diff(c.want, FindBridges(c.links, c.named)); diff != "" {
			t.Error(c.links, c.named, diff)
		}
	}
}
