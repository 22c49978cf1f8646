package api

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/spelling"
)

// Label returns the name by which users know a host.
func (h Host) Label() string { return cmp.Or(h.NickName, h.Name) }

// Placed is a container with its host.
type Placed struct {
	Host       *Host
	Interfaces []Interface // at least one; all have the same ID
}

// String returns the container as NAME@HOST.
func (p Placed) String() string { return p.Interfaces[0].Name + "@" + p.Host.Label() }

// Addresses returns a container's addresses in one network, IPv4 first. Without a name that is the default Ethernet, or else the
// container's first created network. Networks with only a number are left out, because from a host their addresses may lead to another
// container.
func (p Placed) Addresses(network string) []netip.Addr {
	in := func(c Interface) bool { return c.Segment == 0 }
	if i := slices.IndexFunc(p.Interfaces, func(c Interface) bool { return c.Network != "" && c.Network[0] != '#' }); network == "" && i >= 0 && !slices.ContainsFunc(p.Interfaces, in) {
		network = p.Interfaces[i].Network
	}
	if network != "" && network != DefaultNetwork {
		in = func(c Interface) bool { return c.Network == network }
	}
	var v4, v6 []netip.Addr
	for _, c := range p.Interfaces {
		for _, a := range c.Addresses {
			switch {
			case !in(c):
			case a.Addr().Is4():
				v4 = append(v4, a.Addr())
			default:
				v6 = append(v6, a.Addr())
			}
		}
	}
	return append(v4, v6...)
}

// CutNetwork returns the NAME of NAME.NETWORK, and reports whether text has that form for a network.
func CutNetwork(text, network string) (name string, found bool) {
	if at := len(text) - len(network) - 1; at > 0 && strings.EqualFold(text[at:], "."+network) {
		return text[:at], true
	}
	return text, false
}

// NoNetwork returns the error for the name of a network that is not among those that were created.
func NoNetwork(name string, created []string) error {
	known := slices.Compact(slices.Sorted(slices.Values(append(created, DefaultNetwork))))
	if near := spelling.Closest(name, known); near != "" {
		return Invalid(fmt.Sprintf("there is no network %q; did you mean %s?", name, near))
	}
	return Invalid(fmt.Sprintf("there is no network %.140q; create it, or choose from %s", name, Some(known)))
}

// CheckNetwork returns an error unless name is "" or that of a network.
func (c Catalogue) CheckNetwork(name string) error {
	var names []string
	for _, n := range c.Networks {
		names = append(names, n.Name)
	}
	if name == "" || slices.Contains(names, name) {
		return nil
	}
	return NoNetwork(name, names)
}

// FindHosts returns the hosts with a name or nickname.
func (s Survey) FindHosts(text string) (found []*Host) {
	for i, h := range s.Hosts {
		if isHost(text, h.Name, h.NickName) {
			found = append(found, &s.Hosts[i])
		}
	}
	return found
}

// Candidate is something that a user's text may mean. One without an ID is no container, but keeps its names from being taken for the
// start of an ID.
type Candidate struct {
	ID         string
	Names      []string // given by its engine or its user
	Registered []string // in the name server, in every form that may be typed
}

// Match is the way in which a text means a Candidate. A greater one takes precedence.
type Match int

// The matches.
const (
	NoMatch Match = iota
	ByIDPrefix
	ByRegisteredName
	ByName
	ByID
)

// MinIDPrefix is the length from which a text may be the start of an ID if it is looked up on all hosts, or again and again. A shorter one
// is more likely the name of a container that is not there at the moment.
const MinIDPrefix = 6

func (c Candidate) match(text string, minPrefix int) Match {
	switch {
	case text == "":
	case c.ID == text:
		return ByID
	case slices.Contains(c.Names, text):
		return ByName
	case slices.ContainsFunc(c.Registered, func(name string) bool { return strings.EqualFold(name, strings.TrimSuffix(text, ".")) }):
		return ByRegisteredName
	case len(text) >= minPrefix && strings.HasPrefix(c.ID, text):
		return ByIDPrefix
	}
	return NoMatch
}

// Choose decides for all verbs what a user's text means. It returns the items with the best match, in their order: a full ID, or else a
// name, or else a registered name, and only then the start of an ID with at least minPrefix characters.
func Choose[T any](text string, minPrefix int, items []T, describe func(T) Candidate) (chosen []T, by Match) {
	for _, item := range items {
		switch m := describe(item).match(text, minPrefix); {
		case m > by:
			chosen, by = []T{item}, m
		case m == by && m != NoMatch:
			chosen = append(chosen, item)
		}
	}
	return chosen, by
}

// FindContainers returns the containers that a user's text means, optionally followed by @HOST. The text is an address, which selects its
// interface only, or what Choose accepts. A registered name may lack its domain.
func (s Survey) FindContainers(text string) []Placed {
	text, hosts := s.atHost(text)
	if hosts == nil {
		hosts = s.allHosts()
	}
	if addr, err := netip.ParseAddr(text); err == nil {
		has := func(_ *Host, c Interface) bool {
			return slices.ContainsFunc(c.Addresses, func(p netip.Prefix) bool { return p.Addr() == addr })
		}
		if found := place(hosts, has); found != nil {
			return found
		}
	}
	type owner struct {
		host *Host
		id   string
	}
	registered := map[owner][]string{}
	var others []string // names that need not be a container's
	for _, h := range hosts {
		others = append(others, h.NickName)
		for _, n := range h.Names {
			label, _, _ := strings.Cut(n.Name, ".")
			registered[owner{h, n.Owner}] = append(registered[owner{h, n.Owner}], n.Name, label)
			others = append(others, n.Name, label)
		}
	}
	for _, c := range s.Clients {
		others = append(others, c.Name)
	}
	all := append(place(hosts, func(*Host, Interface) bool { return true }), Placed{})
	found, _ := Choose(text, MinIDPrefix, all, func(p Placed) Candidate {
		if p.Host == nil {
			return Candidate{Registered: others}
		}
		c := p.Interfaces[0]
		names := registered[owner{p.Host, c.ID}]
		if strings.Contains(c.Service, "/") { // PROJECT/SERVICE, which no other name can be
			names = append(names, c.Service)
		}
		return Candidate{ID: c.ID, Names: []string{c.Name}, Registered: names}
	})
	if found = slices.DeleteFunc(found, func(p Placed) bool { return p.Host == nil }); len(found) == 0 {
		return nil
	}
	return found
}

func place(hosts []*Host, matches func(*Host, Interface) bool) (found []Placed) {
	for _, h := range hosts {
		at := map[string]int{} // index in found, by ID
		for _, c := range h.Containers {
			if !matches(h, c) {
				continue
			}
			if _, known := at[c.ID]; !known {
				at[c.ID], found = len(found), append(found, Placed{Host: h})
			}
			found[at[c.ID]].Interfaces = append(found[at[c.ID]].Interfaces, c)
		}
	}
	return found
}

// FindContainer is like FindContainers, but returns an error for users unless exactly one container matches.
func (s Survey) FindContainer(text string) (Placed, error) {
	found := s.FindContainers(text)
	if len(found) == 1 {
		return found[0], nil
	}
	if len(found) > 1 {
		return Placed{}, Invalid(fmt.Sprintf("%q names %d containers; choose one of them, or give an address: %s", text, len(found), Some(Texts(found))))
	}
	_, named := s.atHost(text)
	if _, host, found := CutHost(text); found && named == nil {
		return Placed{}, Invalid(fmt.Sprintf("no container is called %q, and no host %q; 'weave ps --all-hosts' lists them", text, host))
	}
	var silent []string
	for _, h := range s.Hosts {
		if h.Silent != "" {
			silent = append(silent, h.Silent)
		}
	}
	if silent != nil {
		return Placed{}, Invalid(fmt.Sprintf("no container is called %q on the hosts that answer: %s", text, Some(silent)))
	}
	return Placed{}, Invalid(fmt.Sprintf("no container is called %q; 'weave ps --all-hosts' lists them", text))
}

// Some joins the first few of a list.
func Some(list []string) string {
	const most = 5
	if len(list) > most {
		list = append(list[:most:most], fmt.Sprintf("and %d more", len(list)-most))
	}
	return strings.Join(list, ", ")
}

func (s Survey) atHost(text string) (name string, hosts []*Host) {
	return AtHost(text, s.allHosts(), func(h *Host) (string, string) { return h.Name, h.NickName })
}

func (s Survey) allHosts() []*Host {
	hosts := make([]*Host, len(s.Hosts))
	for i := range s.Hosts {
		hosts[i] = &s.Hosts[i]
	}
	return hosts
}
