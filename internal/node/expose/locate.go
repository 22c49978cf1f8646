package expose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/runtime/networks"
)

// network returns the network with a name. That of the default network is the zero value.
func (e *Exposure) network(name string) (networks.Network, error) {
	all := e.Catalogue.List()
	switch found := all.Find(name); {
	case name == "" || name == networks.Default:
		return networks.Network{}, nil
	case found == nil || found.Name != name: // services and memberships follow a network by its name
		return networks.Network{}, api.NoNetwork(name, all.Names())
	case found.Fault != "":
		return networks.Network{}, api.Invalid(found.Fault)
	default:
		return *found, nil
	}
}

// homeOf returns the usable separate network that has an address, or the zero value. A subnet in which the host is exposed takes precedence.
func (e *Exposure) homeOf(a netip.Addr) networks.Network {
	if net := e.Catalogue.List().Home(a); net != nil && net.Fault == "" && !within(e.Exposed(), a) {
		return *net
	}
	return networks.Network{}
}

// only returns the addresses that are in a network.
func (e *Exposure) only(net networks.Network, addrs []netip.Addr) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool {
		return e.homeOf(a).Segment != net.Segment || net.Name != "" && !net.Has(a)
	})
}

// parse splits a user's word. A name that is registered with its dots stays whole.
func (e *Exposure) parse(word string) directory.Ref {
	if ref := directory.Literal(word); ref.Addr.IsValid() || len(e.Names.Lookup(word)) > 0 {
		return ref
	}
	return e.Directory().Parse(word)
}

// holders returns the records that a Ref stands for, in all networks. The name server comes first, since that is what programs ask. The
// directory's records have the first of their owners' names, and never an address of a network with only a number, which the host cannot join.
func (e *Exposure) holders(ref directory.Ref) (all []dns.Record) {
	switch {
	case ref.Host != "":
	case ref.Addr.IsValid():
		return []dns.Record{{Addr: ref.Addr}}
	default:
		if all = e.Names.Lookup(ref.Name); len(all) > 0 {
			return all
		}
	}
	d, known := e.Directory(), e.Catalogue.List()
	found := d.Exact(ref)
	if len(found) == 0 { // so that the user learns the right network
		ref.Network = ""
		found = d.Exact(ref)
	}
	for _, one := range found {
		for _, c := range one.Interfaces {
			for _, p := range c.Addresses {
				if a := p.Addr(); (c.Segment == 0 || known.At(c.Segment, a) != nil) && a == cmp.Or(ref.Addr, a) {
					all = append(all, dns.Record{Name: one.Name, OwnerID: one.Peer + one.ID, Addr: a})
				}
			}
		}
	}
	return all
}

// isUnknown reports whether an error of locate says that nothing has the name.
func isUnknown(err error) bool {
	_, is := errors.AsType[directory.NotFound](err)
	return is
}

// A place is where a word leads: a network, and the word's addresses in it.
type place struct {
	networks.Network // zero for the default network
	addrs            []netip.Addr
	names            []string // under which the holders' health is registered
}

// fit returns those of a place's addresses whose holders are fit, or all if there are none.
func (e *Exposure) fit(p place) []netip.Addr { return e.Names.Fit(p.names, p.addrs) }

// locate decides for all of the host's commands where a word leads. holders is like the method of that name.
//
// Unless the user names a network, the default network comes first. A name that is only in separate networks must stand for the same
// containers in all of them, or in all in which the host is exposed.
func (e *Exposure) locate(word, network string, holders func(directory.Ref) []dns.Record) (p place, err error) {
	ref := e.parse(word)
	if ref.Network != "" && network != "" && ref.Network != network {
		return p, fmt.Errorf("%s is not in the network %s", word, network)
	}
	ref.Network = cmp.Or(ref.Network, network)
	if p.Network, err = e.network(ref.Network); err != nil {
		return p, err
	}
	records, homes := holders(ref), map[string]networks.Network{}
	var all []netip.Addr
	for _, r := range records {
		net := e.homeOf(r.Addr)
		all, p.names, homes[cmp.Or(net.Name, networks.Default)] = append(all, r.Addr), append(p.names, r.Name), net
	}
	p.names = slices.Compact(p.names)
	if p.addrs = e.only(p.Network, all); len(p.addrs) > 0 {
		return p, nil
	}
	names := slices.Sorted(maps.Keys(homes))
	switch {
	case len(all) == 0:
		ref.Network = ""
		return p, e.Directory().Missing(ref)
	case ref.Network != "":
		return p, directory.Elsewhere(ref, names)
	}
	ownersIn := func(network string) (owners []string) {
		for _, r := range records {
			if e.homeOf(r.Addr).Name == network {
				owners = append(owners, r.OwnerID)
			}
		}
		return slices.Compact(slices.Sorted(slices.Values(owners)))
	}
	if names = e.choose(names, ownersIn); len(names) > 1 {
		return p, fmt.Errorf("%s names different containers in the networks %s; choose one, as in %s.%s or with --network %[4]s",
			word, strings.Join(names, " and "), ref.Name, names[0])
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

// sharedNetwork returns the name of the shared network that has an address in a subnet of its own, or "".
func (e *Exposure) sharedNetwork(a netip.Addr) string {
	own := slices.DeleteFunc(slices.Clone(e.Catalogue.List()), func(n networks.Network) bool { return n.Subnet == e.Cfg.Addresses.DefaultSubnet })
	if net := own.At(0, a); net != nil {
		return net.Name
	}
	return ""
}

func (e *Exposure) inSharedNetwork(a netip.Addr) bool { return e.sharedNetwork(a) != "" }

// exposeAdvice returns the command that puts the host into the subnet of an address of the default network.
func (e *Exposure) exposeAdvice(a netip.Addr) string {
	if name := e.sharedNetwork(a); name != "" {
		return "'weave expose --network " + name + "'"
	}
	return "'weave expose net:SUBNET'"
}
