package compare

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns/single"
	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
	"weave.example/weave/peer/clients"
	"weave.example/weave/runtime/networks"
)

// Network is the state of the hosts that a newcomer joins.
type Network struct {
	Hosts     []api.Host
	Addresses Allocations
	Catalogue *networks.View
	Clients   *clients.View
	Claims    *single.View
}

// Allocations is what the network's allocators say. *ipam.Visit implements it.
type Allocations interface {
	Range() netip.Prefix
	User(netip.Addr) (host peer.Name, used bool)
	SilentOwner(netip.Addr) (host peer.Name, nickname string, silent bool)
}

// Newcomer is the state of the host that joins.
type Newcomer struct {
	api.Host
	Self     peer.Name
	Domain   string
	Networks networks.List
	Clients  []clients.Status
	Claims   map[string]single.Claim
	Secrets  []peer.SecretID // of the network's passwords
	OldRange netip.Prefix    // the range that it gives up; invalid if it keeps its own
	// Stranger is set if its containers were made outside of this network. Otherwise those that share a name with others are their replicas.
	Stranger bool
}

// A Plan lists what gives way.
type Plan struct {
	Interfaces []Conflict // of containers, and of the host itself
	Networks   []Loss[networks.Network]
	Clients    []Loss[clients.Client]
	Names      []Loss[api.HostedName] // those that belong to no container
	Copies     []string               // see single.Yield

	c *comparison
}

// A Conflict is an interface that cannot stay as it is.
type Conflict struct {
	api.Interface
	Reason  string
	Movable bool // another address ends the conflict
}

// A Loss is something that the newcomer drops.
type Loss[T any] struct {
	What   T
	Reason string
}

// A place is a name, an IP address, a MAC address or a service in one of the network's segments.
type place struct {
	segment uint16
	what    any
}

type (
	name    string
	mac     string
	service string
)

type comparison struct {
	own     Newcomer
	theirs  Network
	holders map[place]string  // who has it, for users
	dropped map[string]string // the reasons, by the network's name
}

// Compare returns what the newcomer must give up.
func Compare(own Newcomer, theirs Network) Plan {
	c := &comparison{own: own, theirs: theirs, holders: holdersOf(theirs), dropped: map[string]string{}}
	p := Plan{c: c}
	for _, n := range own.Networks {
		if reason := c.againstNetwork(n); reason != "" {
			p.Networks = append(p.Networks, Loss[networks.Network]{n, reason})
			c.dropped[n.Name] = reason
		}
	}
	for _, i := range interfacesOf(own.Host) {
		if reason := cmp.Or(c.againstHome(i), c.againstService(i), c.againstNames(i)); reason != "" {
			p.Interfaces = append(p.Interfaces, Conflict{Interface: i, Reason: reason})
		} else if reason := c.againstAddresses(i); reason != "" {
			p.Interfaces = append(p.Interfaces, Conflict{Interface: i, Reason: reason, Movable: true})
		}
	}
	for _, s := range own.Clients {
		if reason := c.againstClient(s.Client); reason != "" {
			p.Clients = append(p.Clients, Loss[clients.Client]{s.Client, reason})
		}
	}
	for _, n := range own.Names {
		reason := c.againstName(segmentOf(own.Host, n), n.Name)
		if reason != "" && !slices.ContainsFunc(own.Containers, func(i api.Interface) bool { return names(n, i) }) {
			p.Names = append(p.Names, Loss[api.HostedName]{n, reason})
		}
	}
	for _, id := range slices.Sorted(maps.Keys(own.Claims)) {
		if c.rivalOf(own.Claims[id]) != "" {
			p.Copies = append(p.Copies, id)
		}
	}
	return p
}

// Taken reports whether the newcomer must not use an address in one of its segments.
func (p Plan) Taken(segment uint16, a netip.Addr) bool { return p.c.againstAddress(segment, a) != "" }

// interfacesOf returns the interfaces of a host's containers, and its own.
func interfacesOf(h api.Host) []api.Interface {
	all := slices.Clone(h.Containers)
	for _, i := range append([]api.Interface{{Network: api.DefaultNetwork, Addresses: h.Addresses}}, h.Joined...) {
		i.ID = api.HostOwner
		if len(i.Addresses) > 0 {
			all = append(all, i)
		}
	}
	return all
}

// names reports whether a name leads to an interface.
func names(n api.HostedName, i api.Interface) bool {
	return n.Owner == i.ID && slices.ContainsFunc(i.Addresses, func(p netip.Prefix) bool { return p.Addr() == n.Address })
}

// segmentOf returns the segment in which a host's name resolves.
func segmentOf(h api.Host, n api.HostedName) uint16 {
	for _, list := range [][]api.Interface{h.Containers, h.Joined} {
		for _, i := range list {
			if slices.ContainsFunc(i.Addresses, func(p netip.Prefix) bool { return p.Contains(n.Address) }) {
				return i.Segment
			}
		}
	}
	return 0
}

// holdersOf lists all that is taken in a network.
func holdersOf(theirs Network) map[place]string {
	all := map[place]string{}
	for _, h := range theirs.Hosts {
		labels := map[string]string{}
		for _, i := range interfacesOf(h) {
			label := Label(i) + " on " + h.Label()
			if i.ID == api.HostOwner {
				label = h.Label()
			}
			labels[i.ID] = label
			all[place{i.Segment, mac(i.MAC)}] = label
			all[place{i.Segment, service(cmp.Or(i.Service, i.Name))}] = label
			for _, p := range i.Addresses {
				all[place{i.Segment, p.Addr()}] = label
			}
		}
		for _, n := range h.Names {
			all[place{segmentOf(h, n), name(n.Name)}] = cmp.Or(labels[n.Owner], h.Label())
		}
	}
	for _, s := range theirs.Clients.Clients {
		all[place{0, s.Addrs[0].Addr()}] = "the client " + s.Name
		for _, seat := range s.Visit.Seats {
			if n := theirs.Catalogue.Networks.Get(seat.Network); n != nil {
				all[place{n.Segment, seat.Addrs[0].Addr()}] = "the client " + s.Name
			}
		}
	}
	for _, n := range theirs.Catalogue.Networks {
		for _, a := range n.Reserved {
			all[place{n.Segment, a}] = "the network " + n.Name
		}
	}
	return all
}

// holder returns who has something in the segment that one of the newcomer's becomes part of, or "".
func (c *comparison) holder(segment uint16, what any) string {
	if n := c.own.Networks.At(segment, netip.Addr{}); n != nil {
		twin := c.theirs.Catalogue.Networks.Twin(n)
		if twin == nil {
			return ""
		}
		segment = twin.Segment
	}
	return c.holders[place{segment, what}]
}

// The methods that begin with "against" return why something cannot come along, or "".

func (c *comparison) againstNetwork(n networks.Network) string {
	if c.theirs.Catalogue.Networks.Twin(&n) != nil {
		return ""
	}
	for _, s := range c.theirs.Clients.Clients {
		if slices.ContainsFunc(s.Routes, func(p netip.Prefix) bool { return slices.ContainsFunc(n.Prefixes(), p.Overlaps) }) {
			return fmt.Sprintf("%v overlaps the site of the client %s", n.Subnet, s.Name)
		}
	}
	return c.theirs.Catalogue.Objection(&n, c.theirs.Addresses.Range())
}

func (c *comparison) againstHome(i api.Interface) string { return c.dropped[i.Network] }

func (c *comparison) againstService(i api.Interface) string {
	claim, claims := c.own.Claims[i.ID]
	if rival := c.rivalOf(claim); claims && rival != "" {
		return fmt.Sprintf("%s has the service %s, which must run once", rival, claim.Service)
	}
	return ""
}

// rivalOf returns who has the service of a claim, or "".
func (c *comparison) rivalOf(claim single.Claim) string {
	if !c.own.Stranger {
		return ""
	}
	if r := c.theirs.Claims.Rival(claim); r != nil && r.Host != c.own.Self {
		return r.Name + " on " + r.Nickname
	}
	for _, network := range claim.Networks {
		var segment uint16
		if n := c.theirs.Catalogue.Networks.Get(network); n != nil {
			segment = n.Segment
		} else if network != networks.Default {
			continue
		}
		if holder := c.holders[place{segment, service(claim.Service)}]; claim.Single && holder != "" {
			return holder
		}
	}
	return ""
}

func (c *comparison) againstNames(i api.Interface) string {
	for _, n := range c.own.Names {
		if reason := c.againstName(i.Segment, n.Name); reason != "" && i.ID != api.HostOwner && names(n, i) {
			return reason
		}
	}
	return ""
}

func (c *comparison) againstName(segment uint16, full string) string {
	short := strings.TrimSuffix(full, "."+c.own.Domain)
	holder := c.holder(segment, name(full))
	if segment == 0 && slices.ContainsFunc(c.theirs.Clients.Clients, func(s clients.Status) bool { return s.Name == short }) {
		holder = "a client"
	}
	if holder == "" || !c.own.Stranger {
		return ""
	}
	return fmt.Sprintf("%s has the name %s", holder, short)
}

func (c *comparison) againstAddresses(i api.Interface) string {
	for _, p := range i.Addresses {
		if reason := c.againstAddress(i.Segment, p.Addr()); reason != "" {
			return reason
		}
	}
	if holder := c.holder(i.Segment, mac(i.MAC)); holder != "" && i.MAC != "" {
		return fmt.Sprintf("%s has the MAC address %s", holder, i.MAC)
	}
	return ""
}

func (c *comparison) againstAddress(segment uint16, a netip.Addr) string {
	if holder := c.holder(segment, a); holder != "" {
		return fmt.Sprintf("%s has the address %v", holder, a)
	}
	if segment != 0 {
		return ""
	}
	if c.own.OldRange.Contains(a) {
		return fmt.Sprintf("the network has the range %v, not %v", c.theirs.Addresses.Range(), c.own.OldRange)
	}
	if host, used := c.theirs.Addresses.User(a); used {
		return fmt.Sprintf("%s has allocated the address %v", c.labelOf(host), a)
	}
	if host, nickname, silent := c.theirs.Addresses.SilentOwner(a); silent && c.own.Stranger && host != c.own.Self {
		return fmt.Sprintf("%s is down, and may use the address %v", cmp.Or(nickname, host.String()), a)
	}
	return ""
}

func (c *comparison) labelOf(host peer.Name) string {
	for _, h := range c.theirs.Hosts {
		if h.Name == host.String() {
			return h.Label()
		}
	}
	return host.String()
}

func (c *comparison) againstClient(client clients.Client) string {
	if slices.ContainsFunc(c.theirs.Clients.Clients, func(s clients.Status) bool { return s.ID == client.ID }) {
		return ""
	}
	if client.Secret != 0 && c.own.Stranger && !slices.Contains(c.own.Secrets, client.Secret) {
		return "its file was made for this host's old password"
	}
	if why := c.theirs.Clients.Conflict(&client); why != "" {
		return "another client has its name, key, address or site"
	}
	for _, g := range client.Networks {
		if c.own.Stranger && c.theirs.Catalogue.Networks.Find(g.Name) != nil {
			return "it would reach the other hosts' network " + g.Name
		}
	}
	taken := append(c.theirs.Catalogue.Taken(), c.theirs.Addresses.Range())
	for _, n := range c.theirs.Catalogue.Networks {
		taken = append(taken, n.Prefixes()...)
	}
	for _, site := range client.Routes {
		if slices.ContainsFunc(taken, site.Overlaps) {
			return fmt.Sprintf("the other hosts use a part of its site %v", site)
		}
	}
	return cmp.Or(c.againstAddress(0, client.Addrs[0].Addr()), c.againstName(0, client.Name+"."+c.own.Domain))
}

// Label returns what users call the owner of an interface.
func Label(i api.Interface) string {
	if i.ID == api.HostOwner {
		return "this host"
	}
	return cmp.Or(i.Name, i.ID)
}
