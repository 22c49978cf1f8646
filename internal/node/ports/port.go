package ports

import (
	"net/netip"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
)

// Port is an interface that a container has in one network.
type Port struct {
	runtime.Attachment
	Endpoint Endpoint // zero: no driver asked for it
	Unwired  bool     // it has only addresses: Docker asks for the interface later, or another CNI plugin creates it

	since time.Time // of the last change
}

// Driver is the protocol by which an engine asked for a port.
type Driver string

// The drivers. Their names begin keys of the state file.
const (
	Docker Driver = "engine"
	Swarm  Driver = "swarm"
	Plugin Driver = "plugin" // CNI and netavark
)

// Endpoint is a port as an engine knows it.
type Endpoint struct {
	Driver    Driver
	ID        string         // Docker's ID, or CONTAINER/INTERFACE for Plugin
	Network   string         // Docker's ID, or the catalogue's for Plugin
	Sandbox   string         // the path of the namespace, which need not exist yet
	Addresses []netip.Prefix // as known to the engine
	Leased    bool           // the addresses are freed with the port; otherwise the engine frees them

	Request [32]byte     // Plugin: a hash of the request
	Reply   api.Endpoint // Plugin: the reply, for repeated requests
}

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

// Unplaced reports whether the port's namespace is not known yet.
func (p Port) Unplaced() bool { return p.Target.ID.IsZero() }

// lent reports whether Docker moves the interface.
func (p Port) lent() bool { return p.Endpoint.Driver == Docker || p.Endpoint.Driver == Swarm }

// lease describes a lent port to a Wiring.
func (p Port) lease() runtime.Lease {
	return runtime.Lease{ID: p.Endpoint.ID, Segment: p.Segment, MAC: p.MAC, Addresses: p.Addresses, MTU: p.MTU}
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
