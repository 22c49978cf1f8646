package networks

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/runtime"
)

// Default is the name of the default network. Every host has it without creating it, so it is in no List.
const Default = "weave"

// EngineSwarm is the Engine of a swarm's networks. The swarm's managers distribute those to the nodes and assign their addresses.
const EngineSwarm = "swarm"

// Network is a network that a user has created, the same on all hosts. It is a separate network, or else a subnet of the default network.
// The zero value stands for the default network as a whole.
type Network struct {
	ID     string // 64 hexadecimal digits
	Name   string // unique across all engines
	Engine string // that created it: "docker", "podman" or EngineSwarm

	Shared  bool         // part of the default network: Segment is 0
	Segment uint16       // 1 to LastSegment; changes if an older network turns out to have it
	Subnet  netip.Prefix // IPv4
	Range   netip.Prefix // the part of Subnet that containers get addresses from; invalid: all
	Gateway netip.Addr   // invalid: none
	Subnet6 netip.Prefix // invalid: none
	// Range6 and Gateway6 are to Subnet6 what Range and Gateway are to Subnet.
	Range6   netip.Prefix
	Gateway6 netip.Addr

	Internal        bool
	Options, Labels map[string]string     // read-only; the labels are the creator's
	Reserved        map[string]netip.Addr // addresses that no container gets, by name

	Created time.Time
	Host    string    // nickname of the host that created it
	Creator peer.Name // name of that host

	Wishes    map[string]string // the hosts' nicknames, by the keys of wishKey; read-only
	Dismissed bool              // a host has removed its copy, so the network ends with its last wish
	Removed   bool              // it is listed only because containers are still in it

	// Only the networks of a View have the following.
	Aliases []string          // IDs under which other hosts created the same network before they met
	Use     map[peer.Name]int // containers by host; hosts without any are omitted
	// Fault tells users why the network should not be used: it conflicts with another, or it was removed while it had containers.
	Fault  string
	Winner string // ID of the conflicting network, if there is one
}

// Asked returns the network that an engine asks for. Create completes it.
func Asked(engine string, e runtime.EngineNetwork) Network {
	n := Network{Name: e.Name, Engine: engine, Shared: runtime.IsShared(e.Options), Internal: e.Internal, Options: e.Options, Labels: e.Labels, Reserved: e.Reserved}
	for _, s := range e.Subnets {
		if s.Prefix.Addr().Is6() {
			n.Subnet6, n.Range6, n.Gateway6 = s.Prefix.Masked(), s.Range.Masked(), s.Gateway
		} else {
			n.Subnet, n.Range, n.Gateway = s.Prefix.Masked(), s.Range.Masked(), s.Gateway
		}
	}
	return n
}

// ForEngine is the inverse of Asked.
func (n Network) ForEngine() runtime.EngineNetwork {
	return runtime.EngineNetwork{Name: n.Name, Subnets: n.Subnets(), Options: n.Options, Labels: n.Labels, Internal: n.Internal, Reserved: n.Reserved}
}

// Subnets returns the network's subnets, IPv4 first.
func (n Network) Subnets() []runtime.NetworkSubnet {
	all := []runtime.NetworkSubnet{{Prefix: n.Subnet, Range: n.Range, Gateway: n.Gateway}, {Prefix: n.Subnet6, Range: n.Range6, Gateway: n.Gateway6}}
	return slices.DeleteFunc(all, func(s runtime.NetworkSubnet) bool { return !s.Prefix.IsValid() })
}

// Prefixes returns the prefixes of Subnets.
func (n Network) Prefixes() (list []netip.Prefix) {
	for _, s := range n.Subnets() {
		list = append(list, s.Prefix)
	}
	return list
}

// Has reports whether an address is in one of the network's subnets.
func (n Network) Has(a netip.Addr) bool { return n.Subnet.Contains(a) || n.Subnet6.Contains(a) }

// Swarm reports whether the network belongs to a swarm.
func (n Network) Swarm() bool { return n.Engine == EngineSwarm }

// A List has networks, the oldest first.
type List []Network

func (l List) first(match func(*Network) bool) *Network {
	for i := range l {
		if match(&l[i]) {
			return &l[i]
		}
	}
	return nil
}

// Find returns the network with an ID, or else the one with a name, or nil. It returns one with a Fault only if no other has the name.
func (l List) Find(which string) *Network {
	return cmp.Or(l.Get(which), l.first(func(n *Network) bool { return n.Name == which }))
}

// Get is like Find, but finds a network with a Fault only by its ID.
func (l List) Get(which string) *Network {
	return cmp.Or(
		l.first(func(n *Network) bool { return n.ID == which || slices.Contains(n.Aliases, which) }),
		l.first(func(n *Network) bool { return n.Name == which && n.Fault == "" }))
}

// At returns the network of an interface with a segment and an address, or nil. The address matters only in the default network.
func (l List) At(segment uint16, a netip.Addr) *Network {
	return l.first(func(n *Network) bool { return n.Segment == segment && (segment != 0 || n.Has(a)) })
}

// NameAt returns the name of At, or else Default, or else the segment as #NUMBER.
func (l List) NameAt(segment uint16, a netip.Addr) string {
	if n := l.At(segment, a); n != nil {
		return n.Name
	}
	if segment != 0 {
		return fmt.Sprintf("#%d", segment)
	}
	return Default
}

// Home returns the separate network that has an address, or nil. It returns one with a Fault only if no other has the address.
func (l List) Home(a netip.Addr) *Network {
	has := func(n *Network) bool { return n.Segment != 0 && n.Has(a) }
	return cmp.Or(l.first(func(n *Network) bool { return has(n) && n.Fault == "" }), l.first(has))
}

// Names returns the networks' names.
func (l List) Names() (names []string) {
	for _, n := range l {
		names = append(names, n.Name)
	}
	return names
}

// Reserves reports whether a network keeps an address from containers.
func (l List) Reserves(a netip.Addr) bool {
	return l.first(func(n *Network) bool { return slices.Contains(slices.Collect(maps.Values(n.Reserved)), a) }) != nil
}

// IsGateway reports whether an address is the gateway of a network.
func (l List) IsGateway(a netip.Addr) bool {
	return l.first(func(n *Network) bool { return n.Gateway == a || n.Gateway6 == a }) != nil
}

// IsName reports whether a network can have a name.
func IsName(name string) bool { return len(name) <= MaxName && nameText.MatchString(name) }
