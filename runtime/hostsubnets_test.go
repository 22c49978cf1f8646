package runtime

import (
	"net/netip"
	"strings"
	"testing"
)

func TestChooseSubnetOfOutlet(t *testing.T) {
	parse := func(text string) (list []netip.Prefix) {
		for word := range strings.FieldsSeq(text) {
			list = append(list, netip.MustParsePrefix(word))
		}
		return list
	}
	for _, c := range []struct {
		pools            string
		size             int
		routes, networks string
		want             string
	}{
		{routes: "192.168.1.0/24", want: "10.63.240.0/20"},
		{routes: "10.0.0.0/8", want: "192.168.240.0/20"},
		{routes: "10.63.250.7/32 192.168.0.0/16", want: "172.29.240.0/20"},
		{networks: "10.0.0.0/9 192.168.255.0/24", want: "192.168.224.0/20"},
		{routes: "10.0.0.0/8 172.16.0.0/12 192.168.0.0/16"},
		{pools: "172.20.0.0/14", size: 16, want: "172.23.240.0/20"},
		{pools: "10.200.0.0/16", size: 24, routes: "10.0.0.0/8", want: "10.200.240.0/20"},
		{pools: "10.200.0.0/16", size: 24, routes: "10.200.128.0/17", want: "10.200.112.0/20"},
		{pools: "10.200.0.0/16", size: 24, networks: "10.0.0.0/8"},
		{pools: "10.200.0.0/16 10.201.0.0/24", size: 28, want: "10.200.240.0/20"},
		{pools: "10.201.0.0/24", size: 28, want: "10.201.0.192/26"},
		{pools: "10.201.0.0/24", size: 28, networks: "10.201.0.0/25 10.201.0.128/26 10.201.0.192/28", want: "10.201.0.224/27"},
		{pools: "10.201.0.0/24", size: 24, want: "10.201.0.0/24"},
		{pools: "10.201.0.0/24", size: 8},
	} {
		h := HostSubnets{Routes: parse(c.routes), Networks: parse(c.networks)}
		for _, base := range parse(c.pools) {
			h.Pools = append(h.Pools, SubnetPool{Base: base, Bits: c.size})
		}
		got, ok := h.Choose(GatewaySubnet(), 20)
		if ok != (c.want != "") || ok && (got.String() != c.want || h.Objection(got) != "") {
			t.Errorf("%+v: got %v, %v", c, got, ok)
		}
	}
}
