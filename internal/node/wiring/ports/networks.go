package ports

import (
	"net/netip"
	"slices"
	"sync"

	"weave.example/weave/runtime/networks"
)

// Catalogue is the list of networks that all hosts agree on.
type Catalogue interface {
	List() networks.List
	// SetUse sets the number of containers that this host has in a network.
	SetUse(id string, containers int)
}

// Networks knows which network of the catalogue each port is in. It is safe for concurrent use.
type Networks struct {
	Catalogue
	Ports *Ports
	// Check returns why this host cannot start containers in a network, or nil. It may be nil.
	Check func(networks.Network) error

	aliases sync.Map // the catalogue's ID of a network, by Docker's
	closed  sync.Map // the error of Refusal, by the catalogue's ID

	reporting sync.Mutex     // guards reported
	reported  map[string]int // containers per network, as last reported to the catalogue
}

// Alias sets the catalogue's ID for one of Docker's networks. "" removes it.
func (ns *Networks) Alias(engineID, id string) {
	if id == "" {
		ns.aliases.Delete(engineID)
		return
	}
	ns.aliases.Store(engineID, id)
}

// ID returns the catalogue's ID for the network of an endpoint, or "".
func (ns *Networks) ID(e Endpoint) string {
	switch e.Driver {
	case Docker:
		if id, known := ns.aliases.Load(e.Network); known {
			return id.(string)
		}
	case Swarm: // its ID in the swarm is its name in the catalogue
		if n := ns.List().Find(e.Network); n != nil {
			return n.ID
		}
	default:
		return e.Network
	}
	return ""
}

// Of returns the network of a port, or the zero value. On the default network only a driver's ports belong to one, which has a
// subnet of its own or shares all.
func (ns *Networks) Of(segment uint16, e Endpoint) networks.Network {
	all := ns.List()
	n := all.At(segment, netip.Addr{})
	if segment == 0 && e.Network != "" {
		n = all.Get(ns.ID(e))
	}
	if n == nil || n.Segment != segment {
		return networks.Network{}
	}
	return *n
}

// Close makes Refusal return an error for a network that this host is giving up. It reports whether the network was open.
func (ns *Networks) Close(n networks.Network, refusal error) (wasOpen bool) {
	for _, id := range n.Aliases {
		ns.closed.Store(id, refusal)
	}
	_, had := ns.closed.Swap(n.ID, refusal)
	return !had
}

// Refusal returns why the network of an endpoint takes no further ports, or nil.
func (ns *Networks) Refusal(e Endpoint) error {
	id := ns.ID(e)
	if refusal, closed := ns.closed.Load(id); closed {
		return refusal.(error)
	}
	if n := ns.List().Get(id); n != nil && ns.Check != nil {
		return ns.Check(*n)
	}
	return nil
}

// Strays returns the segments of the ports whose networks have got other numbers, by the ID of the endpoint. It leaves out a leased
// port until Docker has moved it.
func (ns *Networks) Strays() map[string]uint16 {
	all := ns.List()
	strays := map[string]uint16{}
	for _, p := range ns.Ports.Endpoints() {
		if p.Segment == 0 || p.Unplaced() {
			continue
		}
		if n := all.Get(ns.ID(p.Endpoint)); n != nil && n.Segment != 0 && n.Segment != p.Segment {
			strays[p.Endpoint.ID] = n.Segment
		}
	}
	return strays
}

// Occupants returns the network of each port outside segment 0.
func (ns *Networks) Occupants() (all []networks.Occupant) {
	for _, p := range ns.Ports.filter(func(p Port) bool { return p.Segment != 0 }) {
		all = append(all, networks.Occupant{Segment: p.Segment, Network: ns.ID(p.Endpoint)})
	}
	return all
}

// NameOf returns the name of the network in a segment. All subnets of a segment see the same names.
func (ns *Networks) NameOf(segment uint16) string {
	if segment == 0 {
		return networks.Default
	}
	return ns.List().NameAt(segment, netip.Addr{})
}

// Sealed reports whether all of the ports are in internal networks.
func (ns *Networks) Sealed(list []Port) bool {
	return !slices.ContainsFunc(list, func(p Port) bool { return !ns.Of(p.Segment, p.Endpoint).Internal })
}

// Forwards implements names.ServerConfig.Forwards.
func (ns *Networks) Forwards(segment uint16, client netip.Addr) bool {
	for _, p := range ns.Ports.At(client) {
		if p.Segment == segment {
			return !ns.Sealed(ns.Ports.Around(p.Namespace()))
		}
	}
	return !ns.Of(segment, Endpoint{}).Internal
}

// ReportUse reports to the catalogue how many containers each network has on this host.
func (ns *Networks) ReportUse() {
	ns.reporting.Lock()
	defer ns.reporting.Unlock()
	use := map[string]int{}
	for _, p := range ns.Ports.Endpoints() {
		use[ns.ID(p.Endpoint)]++
	}
	for _, ids := range []map[string]int{ns.reported, use} {
		for id := range ids {
			if id != "" && use[id] != ns.reported[id] {
				ns.SetUse(id, use[id])
			}
		}
	}
	ns.reported = use
}
