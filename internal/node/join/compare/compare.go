package compare

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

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
	Tickets  map[netip.Addr]netip.Addr // the address of the range that stands for each address in a separate network
	Lowest   []netip.Prefix            // the addresses that its Docker has chosen, as the lowest that are free on this host
	Secrets  []peer.SecretID           // of the network's passwords
	OldRange netip.Prefix              // the range that it gives up; invalid if it keeps its own
	Returns  bool                      // it comes back with an invitation, so holders of a retired password may have reached it
	// Stranger is set if its containers were made outside of this network. Otherwise those that share a name with others are their replicas.
	Stranger bool
}

// A Plan lists what gives way.
type Plan struct {
	Stranger   bool       // as in Newcomer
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

type comparison struct {
	own      Newcomer
	theirs   Network
	holders  map[place]string  // who has it, for users
	together [][]uint16        // see segmentSets
	dropped  map[string]string // the reasons, by the network's name
}

// Compare returns what the newcomer must give up.
func Compare(own Newcomer, theirs Network) Plan {
	c := &comparison{own: own, theirs: theirs, holders: holdersOf(theirs), together: segmentSets(theirs), dropped: map[string]string{}}
	p := Plan{Stranger: own.Stranger, c: c}
	for _, n := range own.Networks {
		if reason := c.againstNetwork(n); reason != "" {
			p.Networks = append(p.Networks, Loss[networks.Network]{n, reason})
			c.dropped[n.Name] = reason
		}
	}
	for _, i := range InterfacesOf(own.Host) {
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

// TakenNames returns the sorted names that the newcomer's containers must not take in a segment of the network.
func (p Plan) TakenNames(segment uint16) (taken []string) {
	for at := range p.c.holders {
		if full, is := at.what.(name); is && p.c.againstNameIn(segment, string(full)) != "" {
			taken = append(taken, string(full))
		}
	}
	slices.Sort(taken)
	return slices.Compact(taken)
}
