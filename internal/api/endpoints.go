package api

import (
	"net/netip"
	"time"
)

// The operations of CNI and netavark plugins. A plugin is a short-lived process that a runtime executes.
var (
	// JoinEndpoint gives a container an interface. When it returns, the interface is up with its addresses and routes, and its names
	// resolve. With AddressOnly it only assigns addresses, for an interface that the caller creates. It is idempotent.
	JoinEndpoint = Op[EndpointRequest, Endpoint]{Route: "POST /endpoint"}
	// LeaveEndpoint removes an endpoint and releases its resources, also after the namespace is gone. A missing endpoint is no error.
	LeaveEndpoint = Op[EndpointRef, None]{Route: "DELETE /endpoint"}
	// CheckEndpoint returns an endpoint, or an error that names its missing parts.
	CheckEndpoint = Op[EndpointRef, Endpoint]{Route: "GET /endpoint"}
	// KeepEndpoints removes all of an owner's endpoints that are not listed.
	KeepEndpoints = Op[EndpointList, None]{Route: "POST /endpoint/keep"}
)

// EndpointRef selects an endpoint.
type EndpointRef struct {
	EndpointID
	// MAC is the address that the runtime expects, or "". If the interface has that address, a later plugin has set it, and CheckEndpoint
	// adopts it.
	MAC string `form:"mac"`
}

// EndpointID identifies an endpoint on its host.
type EndpointID struct {
	Container string `form:"container"` // the container's ID
	Interface string `form:"interface"` // the interface's name in the container
}

// OwnerPodman is the Owner in requests of Podman's network driver.
const OwnerPodman = "netavark"

// EndpointRequest describes the endpoint to create.
type EndpointRequest struct {
	EndpointID
	Owner     string // the caller, for KeepEndpoints: "netavark" or "cni/NETWORK"
	Namespace string // path of the network namespace

	Network   string            // name or ID; "" or "weave" is the default network
	Subnet    netip.Prefix      // the subnet in the default network; invalid = the default subnet
	Range     netip.Prefix      // the part of the subnet to allocate from; invalid = the network's range
	Addresses []netip.Addr      // fixed addresses; a missing family is allocated, IPv6 only if the network has it
	Assigned  []netip.Prefix    // addresses from an external IPAM; overrides the three fields above
	MAC       string            // "" = generated
	MTU       int               // 0 = the network's MTU
	Options   map[string]string `json:",omitempty"` // engine options for the network "weave", which is in no catalogue
	NoHairpin bool              // do not send packets back to the container that sent them (hairpin)

	Name    string // the container's name, used in DNS, policies and 'weave ps'
	Aliases []string
	Labels  map[string]string
	NoNames bool // register no DNS names

	Gateway bool            // default network only: route via the host, which gets an address if it has none
	Routes  []EndpointRoute // additional routes; one to 0.0.0.0/0 replaces that of Gateway

	AddressOnly bool   // create no interface
	ResultFile  string `json:",omitempty"` // where a CNI runtime saves the result of its chain of plugins

	Wait time.Duration `json:",omitempty"` // limit on the wait for an address, after which the error gives the reason; 0 = none
}

// EndpointRoute is a route through an endpoint's interface.
type EndpointRoute struct {
	To  netip.Prefix
	Via netip.Addr // invalid = the endpoint's gateway, or on-link if it has none

	MTU, AdvMSS, Priority int  `json:",omitempty"` // 0 = the kernel's default
	Table, Scope          *int `json:",omitempty"` // nil = the kernel's default
}

// NeedsGateway reports whether a route names no gateway although its scope allows one.
func (r EndpointRoute) NeedsGateway() bool {
	const scopeLink = 253 // RT_SCOPE_LINK
	return !r.Via.IsValid() && (r.Scope == nil || *r.Scope < scopeLink)
}

// Endpoint is a container's interface in a network.
type Endpoint struct {
	EndpointID
	Owner     string
	Namespace string
	Network   string // the network's name
	MAC       string // "" with AddressOnly
	MTU       int
	HostPort  string         // the interface's host side, if it is in the default network and has one
	Addresses []netip.Prefix // IPv4 first
	Gateways  []netip.Addr   // at most one per family
	Routes    []EndpointRoute

	NameServers []netip.Addr // empty if DNS is off
	Search      []string     // domains
	Intercepted bool         `json:",omitempty"` // weave gets the container's queries whichever server it asks
}

// EndpointList lists all live endpoints of an owner.
type EndpointList struct {
	Owner string
	Live  []EndpointID
}
