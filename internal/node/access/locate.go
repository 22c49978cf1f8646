package access

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/dns/single"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/runtime/networks"
)

// A Locator decides where a user's word leads, and whether the host reaches that.
type Locator struct {
	Addresses config.AddressConfig
	Host      *Exposure
	Stack     wiring.Stack
	Names     *names.Server // nil if names are not served
	Catalogue Catalogue
	Directory func() *directory.Directory
}

// homeOf returns the usable separate network that has an address, or the zero value. A subnet in which the host is exposed takes precedence.
func (l *Locator) homeOf(a netip.Addr) networks.Network {
	if net := l.Catalogue.List().Home(a); net != nil && net.Fault == "" && !within(l.Host.Exposed(), a) {
		return *net
	}
	return networks.Network{}
}

// only returns the addresses that are in a network.
func (l *Locator) only(net networks.Network, addrs []netip.Addr) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool {
		return l.homeOf(a).Segment != net.Segment || net.Name != "" && !net.Has(a)
	})
}

// parse splits a user's word. A name that is registered with its dots stays whole.
func (l *Locator) parse(word string) directory.Ref {
	if ref := directory.Literal(word); ref.Addr.IsValid() || len(l.Names.Lookup(word)) > 0 {
		return ref
	}
	return l.Directory().Parse(word)
}

// Holders returns the records that a Ref stands for, in all networks. The name server comes first, since that is what programs ask. The
// directory's records have the first of their owners' names, and never an address of a network with only a number, which the host cannot join.
func (l *Locator) Holders(ref directory.Ref) (all []dns.Record) {
	switch {
	case ref.Host != "":
	case ref.Addr.IsValid():
		return []dns.Record{{Addr: ref.Addr}}
	default:
		all = l.Names.Lookup(ref.Name)
		if len(all) > 0 {
			return all
		}
	}
	d := l.Directory()
	known := l.Catalogue.List()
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

// IsUnknown reports whether an error of Locate says that nothing has the name.
func IsUnknown(err error) bool {
	_, is := errors.AsType[directory.NotFound](err)
	return is
}

// A Location is where a word leads: a network, and the word's addresses in it.
type Location struct {
	networks.Network // zero for the default network
	Addrs            []netip.Addr
	names            []string // under which the holders' health is registered
}

// Fit returns those of a location's addresses whose holders are fit, or all if there are none.
func (l *Locator) Fit(p Location) []netip.Addr { return l.Names.Fit(p.names, p.Addrs) }

// Locate decides for all of the host's commands where a word leads. holders is like Holders.
//
// Unless the user names a network, the default network comes first. A name that is only in separate networks must stand for the same
// containers in all of them, or in all in which the host is exposed.
func (l *Locator) Locate(word, network string, holders func(directory.Ref) []dns.Record) (p Location, err error) {
	ref := l.parse(word)
	if ref.Network != "" && network != "" && ref.Network != network {
		return p, fmt.Errorf("%s is not in the network %s", word, network)
	}
	ref.Network = cmp.Or(ref.Network, network)
	if p.Network, err = l.Host.Network(ref.Network); err != nil {
		return p, err
	}
	records, homes := l.answers(ref, holders(ref))
	var all []netip.Addr
	for _, r := range records {
		net := l.homeOf(r.Addr)
		all = append(all, r.Addr)
		p.names = append(p.names, r.Name)
		homes[cmp.Or(net.Name, networks.Default)] = net
	}
	p.names = slices.Compact(p.names)
	p.Addrs = l.only(p.Network, all)
	if len(p.Addrs) > 0 {
		return p, nil
	}
	names := slices.Sorted(maps.Keys(homes))
	_, kept := homes[cmp.Or(p.Name, networks.Default)]
	switch {
	case kept || len(all) == 0:
		return p, l.missing(ref, p.Network)
	case ref.Network != "":
		return p, directory.Elsewhere(ref, names)
	}
	ownersIn := func(network string) (owners []string) {
		for _, r := range records {
			if l.homeOf(r.Addr).Name == network {
				owners = append(owners, r.OwnerID)
			}
		}
		return slices.Compact(slices.Sorted(slices.Values(owners)))
	}
	names = l.choose(names, ownersIn)
	if len(names) > 1 {
		return p, fmt.Errorf("%s names different containers in the networks %s; choose one, as in %s.%s or with --network %[4]s",
			word, strings.Join(names, " and "), ref.Name, names[0])
	}
	p.Network = homes[names[0]]
	p.Addrs = l.only(p.Network, all)
	if len(p.Addrs) == 0 {
		return p, l.missing(ref, p.Network)
	}
	return p, nil
}

// missing returns the error for a Ref that leads nowhere in a network.
func (l *Locator) missing(ref directory.Ref, net networks.Network) error {
	switch choice := l.choice(ref, net); {
	case choice.Between != nil:
		return api.Invalid(choice.Reason(ref.Name) + "; write " + strings.Join(choice.Between, " or "))
	case choice.Vacant && choice.Holders != nil:
		return directory.NotFound(choice.Vacancy(ref.Name))
	}
	ref.Network = ""
	return l.Directory().Missing(ref)
}

// choice returns the host's choice among the holders of a name in a network.
func (l *Locator) choice(ref directory.Ref, net networks.Network) names.Choice {
	by := single.Asker{Networks: []string{networks.Default}}
	if net.Segment != 0 {
		by.Networks[0] = net.Name
	}
	return l.Names.Choose(ref.Name, by, func(a netip.Addr) bool { return l.homeOf(a).Segment == net.Segment })
}

// answers removes the records that Choose hides from the host. vacant lists, by name, the networks that reserve the Ref's name for a holder
// that is down.
func (l *Locator) answers(ref directory.Ref, records []dns.Record) (_ []dns.Record, vacant map[string]networks.Network) {
	vacant = map[string]networks.Network{}
	if ref.Host != "" || ref.Addr.IsValid() {
		return records, vacant
	}
	registered := l.Names.Lookup(ref.Name)
	separate := slices.DeleteFunc(slices.Clone(l.Catalogue.List()), func(n networks.Network) bool { return n.Segment == 0 })
	for _, net := range append(separate, networks.Network{}) {
		choice := l.choice(ref, net)
		records = slices.DeleteFunc(records, func(r dns.Record) bool {
			hidden := slices.Contains(choice.Hidden, r.Addr)
			if choice.Single() && !slices.ContainsFunc(registered, func(o dns.Record) bool { return o.Addr == r.Addr }) { // found by its engine's name
				hidden = !slices.ContainsFunc(choice.Holders, func(h single.Hosted) bool { return strings.HasSuffix(r.OwnerID, h.ID) })
			}
			return hidden && l.homeOf(r.Addr).Segment == net.Segment
		})
		if choice.Vacant {
			vacant[cmp.Or(net.Name, networks.Default)] = net
		}
	}
	return records, vacant
}

// choose returns the one network to use for a name, or else those between which the user must decide. Of equivalent networks it prefers one
// that the host is in, and then one that is not internal.
func (l *Locator) choose(names []string, ownersIn func(network string) []string) []string {
	view := l.Host.View()
	if exposed := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !view.In(name).Exposed }); len(exposed) > 0 {
		names = exposed
	}
	if slices.ContainsFunc(names, func(name string) bool { return !slices.Equal(ownersIn(name), ownersIn(names[0])) }) {
		return names
	}
	rank := func(name string) int {
		switch net, _ := l.Host.Network(name); {
		case len(view.In(name).Addresses) > 0:
			return 0
		case !net.Internal:
			return 1
		}
		return 2
	}
	return []string{slices.MinFunc(names, func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })}
}

// sharedNetwork returns the name of the shared network that has an address in a subnet of its own, or "".
func (l *Locator) sharedNetwork(a netip.Addr) string {
	own := slices.DeleteFunc(slices.Clone(l.Catalogue.List()), func(n networks.Network) bool { return n.Subnet == l.Addresses.DefaultSubnet })
	if net := own.At(0, a); net != nil {
		return net.Name
	}
	return ""
}

func (l *Locator) inSharedNetwork(a netip.Addr) bool { return l.sharedNetwork(a) != "" }

// ExposeAdvice returns the command that puts the host into the subnet of an address of the default network.
func (l *Locator) ExposeAdvice(a netip.Addr) string {
	if name := l.sharedNetwork(a); name != "" {
		return "'weave expose --network " + name + "'"
	}
	return "'weave expose net:SUBNET'"
}

// Reachable reports whether replies from an address of the default network reach the host.
func (l *Locator) Reachable(a netip.Addr) bool {
	return within(l.Host.Exposed(), a) || l.Stack.Route(a).Certain
}
