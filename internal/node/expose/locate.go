package expose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime/networks"
)

// network returns the created network with a name. The default network has no subnets here.
func (e *Exposure) network(name string) (networks.Network, error) {
	var found *networks.Network
	var names []string
	for _, net := range e.Containers.Catalogue.List() {
		if names = append(names, net.Name); net.Name == name && (found == nil || found.Fault != "") {
			found = &net
		}
	}
	switch {
	case name == "" || name == api.DefaultNetwork:
		return networks.Network{}, nil
	case found == nil:
		return networks.Network{}, api.NoNetwork(name, names)
	case found.Fault != "":
		return networks.Network{}, api.Invalid(found.Fault)
	}
	return *found, nil
}

// homeOf returns the separate network that has an address, or the zero value. A subnet in which the host is exposed takes precedence.
func (e *Exposure) homeOf(a netip.Addr) networks.Network {
	if within(e.Exposed(), a) {
		return networks.Network{}
	}
	for _, net := range e.Containers.Catalogue.List() {
		if net.Segment != 0 && net.Fault == "" && within(net.Prefixes(), a) {
			return net
		}
	}
	return networks.Network{}
}

// only returns the addresses that are in a network.
func (e *Exposure) only(net networks.Network, addrs []netip.Addr) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool {
		return e.homeOf(a).Segment != net.Segment || len(net.Subnets()) > 0 && !within(net.Prefixes(), a)
	})
}

// cutNetwork splits NAME.NETWORK, as Docker resolves it. A name that is registered with its dots stays whole.
func (e *Exposure) cutNetwork(text string) (name, network string) {
	if len(e.Names.Lookup(text)) > 0 {
		return text, ""
	}
	for _, net := range e.Containers.Catalogue.List() {
		if name, found := api.CutNetwork(text, net.Name); found {
			return name, net.Name
		}
	}
	return text, ""
}

// errNoContainer marks a name without an address.
var errNoContainer = errors.New("no container")

// A place is where a name leads: a network, and the name's addresses in it.
type place struct {
	networks.Network // zero for the default network
	name             string
	addrs            []netip.Addr
}

// locate decides for all of the host's commands where a name or an address leads. addressesOf returns a name's addresses in all networks.
//
// Unless the user names a network, the default network comes first. A name that is only in separate networks must stand for the same
// containers in all of them, or in all in which the host is exposed.
func (e *Exposure) locate(text, network string, addressesOf func(name string) []netip.Addr) (p place, err error) {
	p.name = text
	a, err := netip.ParseAddr(text)
	all := []netip.Addr{a.Unmap()}
	if err != nil {
		var suffix string
		if p.name, suffix = e.cutNetwork(text); suffix != "" && network != "" && suffix != network {
			return p, fmt.Errorf("%s is not in the network %s", text, network)
		}
		all, network = addressesOf(p.name), cmp.Or(suffix, network)
	}
	if p.Network, err = e.network(network); err != nil {
		return p, err
	}
	if p.addrs = e.only(p.Network, all); len(p.addrs) > 0 {
		return p, nil
	}
	homes := map[string]networks.Network{}
	for _, a := range all {
		net := e.homeOf(a)
		homes[cmp.Or(net.Name, api.DefaultNetwork)] = net
	}
	names := slices.Sorted(maps.Keys(homes))
	switch {
	case len(all) == 0:
		return p, fmt.Errorf("%w is called %s", errNoContainer, text)
	case network != "":
		return p, fmt.Errorf("%s is not in the network %s, but in %s", p.name, network, strings.Join(names, " and "))
	}
	if names = e.choose(names, func(name string) []string { return e.ownersAt(p.name, e.only(homes[name], all)) }); len(names) > 1 {
		return p, fmt.Errorf("%s names different containers in the networks %s; choose one, as in %[1]s.%[3]s or with --network %[3]s",
			text, strings.Join(names, " and "), names[0])
	}
	p.Network = homes[names[0]]
	p.addrs = e.only(p.Network, all)
	return p, nil
}

// choose returns the one network to use for a name, or else those between which the user must decide. Of equivalent networks it prefers one
// that the host is in, and then one that is not internal.
func (e *Exposure) choose(names []string, ownersIn func(network string) []string) []string {
	members := e.Networks.list()
	state := func(name string) (j joined) {
		if i := slices.IndexFunc(members, func(j joined) bool { return j.Network == name }); i >= 0 {
			j = members[i]
		}
		return j
	}
	if exposed := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !state(name).exposed }); len(exposed) > 0 {
		names = exposed
	}
	if slices.ContainsFunc(names, func(name string) bool { return !slices.Equal(ownersIn(name), ownersIn(names[0])) }) {
		return names
	}
	rank := func(name string) int {
		switch net, _ := e.network(name); {
		case len(state(name).Addresses) > 0:
			return 0
		case !net.Internal:
			return 1
		}
		return 2
	}
	return []string{slices.MinFunc(names, func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })}
}

// ownersAt returns the sorted owner IDs that have registered a name for one of the addresses.
func (e *Exposure) ownersAt(name string, addrs []netip.Addr) (owners []string) {
	for _, r := range e.Names.Lookup(name) {
		if slices.Contains(addrs, r.Addr) {
			owners = append(owners, r.OwnerID)
		}
	}
	slices.Sort(owners)
	return slices.Compact(owners)
}

// sharedNetwork returns the name of the created network that has an address in a subnet of its own on the default Ethernet, or "".
func (e *Exposure) sharedNetwork(a netip.Addr) string {
	for _, net := range e.Containers.Catalogue.List() {
		if net.Segment == 0 && within(net.Prefixes(), a) && net.Subnet != e.Cfg.Addresses.DefaultSubnet {
			return net.Name
		}
	}
	return ""
}

func (e *Exposure) inSharedNetwork(a netip.Addr) bool { return e.sharedNetwork(a) != "" }

// exposeAdvice returns the command that puts the host into the subnet of an address of the default Ethernet.
func (e *Exposure) exposeAdvice(a netip.Addr) string {
	if name := e.sharedNetwork(a); name != "" {
		return "'weave expose --network " + name + "'"
	}
	return "'weave expose net:SUBNET'"
}
