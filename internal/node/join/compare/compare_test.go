package compare

import (
	"net/netip"
	"strings"
	"testing"

	"weave.example/weave/dns/single"
	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
	"weave.example/weave/peer/clients"
	"weave.example/weave/runtime/networks"
)

var prefix = netip.MustParsePrefix

// allocations has a stopped container at 10.32.0.7, and a host that is down with the upper half.
type allocations struct{}

func (allocations) Range() netip.Prefix { return prefix("10.32.0.0/12") }

func (allocations) User(a netip.Addr) (peer.Name, bool) {
	return peer.Name{2}, a.String() == "10.32.0.7"
}

func (allocations) SilentOwner(a netip.Addr) (peer.Name, string, bool) {
	return peer.Name{4}, "host2", prefix("10.40.0.0/13").Contains(a)
}

func run(h *api.Host, name string, in networks.Network, address string) {
	p := prefix(address)
	h.Containers = append(h.Containers, api.Interface{ID: name, Name: name, Network: in.Name, Segment: in.Segment, Addresses: []netip.Prefix{p}})
	h.Names = append(h.Names, api.HostedName{Name: name + ".weave.local", Address: p.Addr(), Owner: name})
}

func TestCompare(t *testing.T) {
	common := networks.Network{Name: networks.Default}
	shop := networks.Network{ID: "1", Name: "shop", Segment: 1, Subnet: prefix("172.18.0.0/16"), Host: "host1", Creator: peer.Name{2}}
	host := api.Host{Name: peer.Name{2}.String(), NickName: "host1"}
	run(&host, "web", common, "10.32.0.1/12")
	run(&host, "cache", shop, "172.18.0.2/16")
	back := networks.Network{ID: "5", Name: "back", Segment: 5, Subnet: prefix("172.25.0.0/16")}
	run(&host, "web", back, "172.25.0.2/16")
	run(&host, "db", back, "172.25.0.3/16")
	office := clients.Client{ID: "o", Name: "office", Key: [32]byte{1}, Addrs: []netip.Prefix{prefix("10.32.0.5/12")}, Routes: []netip.Prefix{prefix("192.168.7.0/24")}}
	office.Routes = append(office.Routes, prefix("fd00:7::/64"))
	theirs := Network{
		Hosts: []api.Host{host}, Addresses: allocations{}, Catalogue: &networks.View{Networks: networks.List{shop, back}},
		Clients: &clients.View{Clients: []clients.Status{{Client: office}}}, Claims: &single.View{},
	}

	twin := networks.Network{ID: "2", Name: "shop", Segment: 9, Subnet: shop.Subnet}
	wiki := networks.Network{ID: "3", Name: "wiki", Segment: 1, Subnet: prefix("172.19.0.0/16")}
	container := func(name string, in networks.Network, address string) func(*Newcomer) {
		return func(n *Newcomer) {
			if in.ID != "" {
				n.Networks = networks.List{in}
			}
			run(&n.Host, name, in, address)
		}
	}
	client := func(c clients.Client) func(*Newcomer) {
		c.Addrs = []netip.Prefix{prefix("10.32.0.9/12")}
		return func(n *Newcomer) { n.Clients = []clients.Status{{Client: c}} }
	}
	const same = "="
	for _, c := range []struct {
		past             func(*Newcomer)
		stranger, member string // the reason
	}{
		{container("a", common, "10.32.0.2/12"), "", ""},
		{container("a", common, "10.32.0.1/12"), "web on host1 has the address 10.32.0.1", same},
		{container("a", common, "10.32.0.5/12"), "the client office has the address 10.32.0.5", same},
		{container("a", common, "10.32.0.7/12"), "host1 has allocated the address 10.32.0.7", same},
		{container("a", common, "10.40.0.1/12"), "host2 is down, and may use the address 10.40.0.1", ""},
		{container("web", common, "10.32.0.2/12"), "web on host1 has the name web", ""},
		{container("office", common, "10.32.0.2/12"), "a client has the name office", ""},
		{container("cache", common, "10.32.0.2/12"), "", ""},
		{container("db", common, "10.32.0.2/12"), "db on host1 has the name db", ""}, // web would see both
		{container("a", twin, "172.18.200.1/16"), "host2 is down, and may use the address 172.18.200.1", ""},
		{container("cache", wiki, "172.19.0.2/16"), "", ""},
		{container("cache", twin, "172.18.0.3/16"), "cache on host1 has the name cache", ""},
		{container("a", twin, "172.18.0.4/16"), "Docker on host1 needs the address 172.18.0.4 for a later container", ""},
		{container("a", twin, "172.18.0.5/16"), "", ""},
		{container("a", twin, "172.18.0.2/16"), "cache on host1 has the address 172.18.0.2", same},
		{
			container("a", networks.Network{ID: "4", Name: "lan", Segment: 2, Subnet: prefix("192.168.0.0/16")}, "192.168.0.2/16"),
			"192.168.0.0/16 overlaps the site of the client office", same,
		},
		{
			container("a", networks.Network{ID: "4", Name: "lan", Segment: 2, Subnet: prefix("10.9.0.0/24"), Subnet6: prefix("fd00:7::/48")}, "10.9.0.2/24"),
			"fd00:7::/48 overlaps the site of the client office", same,
		},
		{client(clients.Client{Name: "phone"}), "", ""},
		{client(clients.Client{Name: "web"}), "web on host1 has the name web", ""},
		{client(clients.Client{Name: "phone", Secret: 3}), "its file was made for this host's old password", ""},
		{client(clients.Client{Name: "phone", Networks: []clients.Grant{{Name: "shop"}}}), "it would reach the other hosts' network shop", ""},
		{client(clients.Client{Name: "home", Routes: []netip.Prefix{prefix("172.18.1.0/24")}}), "the other hosts use a part of its site 172.18.1.0/24", same},
		{
			func(n *Newcomer) { // it would keep the network's container from starting again
				n.Claims = map[string]single.Claim{"stopped": {Service: "web", Single: true, Networks: []string{networks.Default}}}
			},
			"stopped", "",
		},
	} {
		for stranger, want := range map[bool]string{true: c.stranger, false: strings.Replace(c.member, same, c.stranger, 1)} {
			own := Newcomer{Domain: "weave.local", Stranger: stranger, Lowest: []netip.Prefix{prefix("172.18.0.4/16"), prefix("172.19.0.2/16")}}
			own.Tickets = map[netip.Addr]netip.Addr{netip.MustParseAddr("172.18.200.1"): netip.MustParseAddr("10.44.128.25")}
			c.past(&own)
			plan := Compare(own, theirs)
			got := plan.Copies
			for _, i := range plan.Interfaces {
				got = append(got, i.Reason)
			}
			for _, loss := range plan.Clients {
				got = append(got, loss.Reason)
			}
			if strings.Join(got, "\n") != want {
				t.Errorf("%+v:\ngot %q, want %q", own, got, want)
			}
		}
	}
}
