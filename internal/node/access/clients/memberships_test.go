package clients

import (
	"fmt"
	"testing"

	"weave.example/weave/peer/clients"
	"weave.example/weave/runtime/networks"
)

func network(name string, segment uint16, subnets, fault string) (n networks.Network) {
	list := prefixes(subnets)
	n.ID, n.Name, n.Segment, n.Shared, n.Subnet, n.Fault = name+"-id", name, segment, segment == 0, list[0], fault
	if len(list) > 1 {
		n.Subnet6 = list[1]
	}
	return n
}

func someNetworks() *networks.View {
	return &networks.View{Networks: []networks.Network{
		network("shop", 7, "10.1.0.0/24 fd01::/64", ""), network("alias", 0, "10.32.0.0/12", ""), network("broken", 8, "10.2.0.0/24", "a conflict"),
	}}
}

func TestMemberships(t *testing.T) {
	const v4, dual = "10.32.0.9/12", "10.32.0.9/12 fd00::9/64"
	seat := func(id, addrs string) []clients.Seat { return []clients.Seat{{Network: id, Addrs: prefixes(addrs)}} }
	for name, c := range map[string]struct {
		addrs    string
		networks []string
		seats    []clients.Seat
		want     string // the segment, subnets and addresses in the last network
	}{
		"the default network":         {v4, nil, nil, "0 [10.32.0.0/12] [10.32.0.9/12]"},
		"no seat yet":                 {v4, []string{"shop"}, nil, "7 [10.1.0.0/24] []"},
		"a seat":                      {v4, []string{"shop"}, seat("shop-id", "10.1.0.5/24"), "7 [10.1.0.0/24] [10.1.0.5/24]"},
		"a seat in an earlier shop":   {v4, []string{"shop"}, seat("old-id", "10.1.0.5/24"), "7 [10.1.0.0/24] []"},
		"a seat in another subnet":    {v4, []string{"shop"}, seat("shop-id", "10.9.0.5/24"), "7 [10.1.0.0/24] []"},
		"a seat without IPv6":         {dual, []string{"shop"}, seat("shop-id", "10.1.0.5/24"), "7 [10.1.0.0/24 fd01::/64] []"},
		"a removed network":           {v4, []string{"gone"}, nil, "0 [] []"},
		"a network in conflict":       {v4, []string{"broken"}, nil, "0 [] []"},
		"its own subnet":              {v4, []string{clients.DefaultNetwork, "alias"}, nil, "0 [10.32.0.0/12] [10.32.0.9/12]"},
		"its own subnet, as the only": {v4, []string{"alias"}, nil, "0 [10.32.0.0/12] []"},
	} {
		client := clients.Client{Addrs: prefixes(c.addrs)}
		for _, name := range c.networks {
			client.Networks = append(client.Networks, clients.Grant{Name: name})
		}
		all := memberships(&client, c.seats, someNetworks())
		m := all[len(all)-1]
		expect(t, name, fmt.Sprint(m.Segment, m.Subnets, m.Addrs), c.want)
	}
}

func TestGrant(t *testing.T) {
	c := &Catalogue{Networks: fixedNetworks{someNetworks()}}
	client := clients.Client{Networks: []clients.Grant{{Name: "gone", Subnets: prefixes("10.3.0.0/24")}, {Name: "shop", Subnets: prefixes("10.9.0.0/24")}}}
	for _, k := range []struct {
		names []string
		want  string
	}{
		{[]string{clients.DefaultNetwork}, "[{weave []}] <nil>"},
		{[]string{"shop-id", "shop"}, "[{shop [10.1.0.0/24 fd01::/64]}] <nil>"},
		{[]string{"gone"}, "[{gone [10.3.0.0/24]}] <nil>"},
		{[]string{"shop", "broken"}, "[] the network broken cannot be used: a conflict"},
	} {
		got, err := c.grant(client, k.names)
		expect(t, fmt.Sprint(k.names), fmt.Sprint(got, err), k.want)
	}
}
