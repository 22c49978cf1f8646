package ports

import (
	"cmp"
	"net/netip"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// Port is an interface that a container has in one network. The state file holds its JSON.
type Port struct {
	runtime.Attachment
	Endpoint Endpoint `json:",omitzero"` // zero: no driver asked for it
	Unwired  bool     `json:",omitzero"` // it has only addresses: Docker has given the interface back, or another CNI plugin creates it

	since      time.Time      // of the last change
	entered    runtime.Target // the namespace of a leased port, from Enter until Moved
	lacksSites bool           // see Placement.Later
}

// Driver is the protocol by which an engine asked for a port.
type Driver string

// The drivers. The state file holds these values.
const (
	Docker Driver = "engine"
	Swarm  Driver = "swarm"
	Plugin Driver = "plugin" // CNI and netavark
)

// HasNames reports whether the driver's containers get their names from weave. Only Docker knows a swarm's names.
func (d Driver) HasNames() bool { return d != Swarm }

// Starting reports whether Docker has yet to reveal the container or the namespace of a port.
func (p Port) Starting() bool {
	return p.Endpoint.Driver == Docker && (p.ID == p.Endpoint.ID || p.Unplaced())
}

// Endpoint is a port as an engine knows it.
type Endpoint struct {
	Driver        Driver
	ID            string         // Docker's ID, or CONTAINER/INTERFACE for Plugin
	Network       string         // Docker's ID, or the catalogue's for Plugin
	Sandbox       string         // the path of the namespace, which need not exist yet
	Addresses     []netip.Prefix // as known to the engine
	OwnsAddresses bool           // the addresses are freed with the port; otherwise the engine frees them
	Interface     string         // Docker and Swarm: the name that the user wants in the container, or ""

	Request [32]byte     `json:",omitzero"` // Plugin: a hash of the request
	Reply   api.Endpoint `json:",omitzero"` // Plugin: the reply, for repeated requests
}

// Allocated reports whether addresses.Subnets has allocated the endpoint's addresses.
func (e Endpoint) Allocated() bool { return e.OwnsAddresses || e.Driver == Docker }

// OwnerID returns the owner ID of a port's addresses and names. That is the container's ID, or the endpoint's ID until the container is
// known, or else the name of the namespace.
func (p Port) OwnerID() string { return OwnerID(p.Attachment) }

// OwnerID returns Port.OwnerID for an attachment.
func OwnerID(a runtime.Attachment) string {
	if runtime.IsEngineID(a.ID) {
		return a.ID
	}
	return a.Target.OwnerID()
}

// Age returns the time since the port's last change.
func (p Port) Age() time.Duration { return time.Since(p.since) }

// Unplaced reports whether the port's namespace is not known yet.
func (p Port) Unplaced() bool { return p.Target.ID.IsZero() }

// Leased reports whether Docker moves the interface.
func (p Port) Leased() bool { return p.Endpoint.Driver == Docker || p.Endpoint.Driver == Swarm }

// lease describes a leased port to a Wiring.
func (p Port) lease() runtime.Lease {
	return runtime.Lease{ID: p.Endpoint.ID, Segment: p.Segment, MAC: p.MAC, Addresses: p.Addresses, MTU: p.MTU}
}

// FreeEnd returns the name of a leased port's interface while that is in the host's namespace, and otherwise "".
func (p Port) FreeEnd() string {
	if free, _ := p.lease().Names(); p.Leased() && netlink.HasLink(free) {
		return free
	}
	return ""
}

// key identifies a port on this host by its segment and the name of its end on the bridge.
type key struct {
	segment uint16
	port    string
}

func (p Port) key() key {
	if p.Unwired {
		return key{port: p.Endpoint.ID}
	}
	return key{p.Segment, p.Target.HostPort()}
}

// table holds all ports with an index, so that the cost of a lookup does not grow with the number of ports.
type table struct {
	lookup sync.RWMutex // a change holds this and Ports.mu; either is enough to read
	list   map[key]Port
	index  map[indexKey][]key
	owners int            // number of owners that have a port
	count  map[uint16]int // of ports, by segment
}

// indexKey is a key of the index. Exactly one field is set.
type indexKey struct {
	ownerID  string
	text     string // the user's name for the target
	addr     netip.Addr
	space    runtime.Identity
	entered  runtime.Identity
	endpoint string
}

func newTable() table {
	return table{list: map[key]Port{}, index: map[indexKey][]key{}, count: map[uint16]int{}}
}

// indexKeysOf returns the keys under which a port is indexed. An unwired port has no owner, text or namespace key.
func indexKeysOf(p Port) []indexKey {
	all := []indexKey{{endpoint: p.Endpoint.ID}}
	if !p.Unwired {
		all = append(all, indexKey{ownerID: p.OwnerID()}, indexKey{text: p.Target.Text}, indexKey{space: p.Target.ID}, indexKey{entered: p.entered.ID})
	}
	for _, a := range p.Addresses {
		all = append(all, indexKey{addr: a.Addr()})
	}
	return slices.DeleteFunc(all, func(s indexKey) bool { return s == indexKey{} })
}

// put adds a port, or replaces the one with the same key.
func (t *table) put(p Port) {
	t.lookup.Lock()
	defer t.lookup.Unlock()
	k := p.key()
	t.unindex(k)
	p.since = time.Now()
	t.list[k] = p
	t.count[k.segment]++
	for _, s := range indexKeysOf(p) {
		if t.index[s] = append(t.index[s], k); s.ownerID != "" && len(t.index[s]) == 1 {
			t.owners++
		}
	}
}

func (t *table) drop(k key) {
	t.lookup.Lock()
	defer t.lookup.Unlock()
	t.unindex(k)
}

func (t *table) unindex(k key) {
	p, known := t.list[k]
	if !known {
		return
	}
	delete(t.list, k)
	t.count[k.segment]--
	for _, s := range indexKeysOf(p) {
		left := slices.DeleteFunc(t.index[s], func(had key) bool { return had == k })
		if t.index[s] = left; len(left) > 0 {
			continue
		}
		if delete(t.index, s); s.ownerID != "" {
			t.owners--
		}
	}
}

// find returns the ports with an index key, sorted.
func (t *table) find(s indexKey) []Port {
	t.lookup.RLock()
	defer t.lookup.RUnlock()
	return sorted(t.at(t.index[s]))
}

// at returns the ports with some keys. The lock must be held.
func (t *table) at(keys []key) []Port {
	out := slices.Grow([]Port(nil), len(keys))
	for _, k := range keys {
		out = append(out, t.list[k])
	}
	return out
}

// in returns the port of a namespace in a segment.
func (t *table) in(space runtime.Identity, segment uint16) (Port, bool) {
	for _, p := range t.find(indexKey{space: space}) {
		if p.Segment == segment {
			return p, true
		}
	}
	return Port{}, false
}

// sorted sorts ports by container and segment.
func sorted(list []Port) []Port {
	slices.SortFunc(list, func(a, b Port) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Segment, b.Segment), cmp.Compare(a.Target.HostPort(), b.Target.HostPort()))
	})
	return list
}

func (t *table) filter(keep func(Port) bool) []Port {
	t.lookup.RLock()
	defer t.lookup.RUnlock()
	var keys []key // ports are large, so their list is allocated once
	for k, p := range t.list {
		if keep(p) {
			keys = append(keys, k)
		}
	}
	return t.at(keys)
}

// All lists the ports that have an interface.
func (t *table) All() []Port { return sorted(t.filter(func(p Port) bool { return !p.Unwired })) }

// Endpoints lists the ports that drivers asked for, in any order.
func (t *table) Endpoints() []Port { return t.filter(func(p Port) bool { return p.Endpoint.ID != "" }) }

// Endpoint returns the port of an endpoint.
func (t *table) Endpoint(id string) (Port, bool) {
	for _, p := range t.find(indexKey{endpoint: id}) {
		return p, true
	}
	return Port{}, false
}

// Of lists the ports of an owner.
func (t *table) Of(ownerID string) []Port { return t.find(indexKey{ownerID: ownerID}) }

// Has reports whether an owner has a port.
func (t *table) Has(ownerID string) bool { return len(t.Of(ownerID)) > 0 }

// In lists the ports in a namespace, without those of an earlier namespace with the same inode.
func (t *table) In(space runtime.Target) []Port {
	return slices.DeleteFunc(t.find(indexKey{space: space.ID}), func(p Port) bool {
		reused, certain := p.Target.Reused(space)
		return reused && certain
	})
}

// At lists the ports that have an address, in any segment.
func (t *table) At(a netip.Addr) []Port { return t.find(indexKey{addr: a}) }

// Named returns the owner ID of the target that was attached under this name, or "".
func (t *table) Named(text string) string {
	for _, p := range t.find(indexKey{text: text}) {
		return p.OwnerID()
	}
	return ""
}

// Count returns the number of owners that have a port.
func (t *table) Count() int {
	t.lookup.RLock()
	defer t.lookup.RUnlock()
	return t.owners
}

// AlsoIn reports whether the container that has an address in one segment has a port in another.
func (t *table) AlsoIn(a netip.Addr, segment, other uint16) bool {
	return slices.ContainsFunc(t.find(indexKey{addr: a}), func(p Port) bool {
		_, there := t.in(p.Target.ID, other)
		return p.Segment == segment && there
	})
}

// OwnerIn returns the owner ID of a namespace's addresses, or "" if it is not attached.
func (t *table) OwnerIn(space runtime.Target) string {
	for _, p := range t.In(space) {
		return p.OwnerID()
	}
	return ""
}

// Uses reports whether an owner has a port of a driver.
func (t *table) Uses(ownerID string, d Driver) bool {
	return slices.ContainsFunc(t.Of(ownerID), func(p Port) bool { return p.Endpoint.Driver == d })
}

// InDefault returns an owner's port on the default network.
func (t *table) InDefault(owner string) (Port, bool) {
	for _, p := range t.Of(owner) {
		if p.Segment == 0 && !p.Unplaced() {
			return p, true
		}
	}
	return Port{}, false
}

// AddressesOf returns the addresses of the ports, without duplicates.
func AddressesOf(list []Port) (out []netip.Prefix) {
	for _, p := range list {
		out = runtime.Add(out, p.Addresses)
	}
	return out
}

// Addrs returns the addresses of the prefixes.
func Addrs(list []netip.Prefix) []netip.Addr {
	out := make([]netip.Addr, 0, len(list))
	for _, p := range list {
		out = append(out, p.Addr())
	}
	return out
}
