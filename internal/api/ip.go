package api

import (
	"net/netip"
)

// The operations on addresses. All but the lookups may wait until the caller gives up, and then have no effect.
var (
	// AllocateAddress returns an address in Prefix, or in the default subnet. The same ID gets the same address again.
	AllocateAddress = Op[Holding, netip.Prefix]{Route: "POST /ip/{id}"}
	// ClaimAddress assigns the address Prefix.
	ClaimAddress = Op[Holding, None]{Route: "PUT /ip/{id}"}
	// LookupAddresses returns the addresses of an ID, limited to Prefix if that is valid.
	LookupAddresses = Op[Holding, []netip.Prefix]{Route: "GET /ip/{id}"}
	// FreeAddress releases the address Prefix, or all addresses of an ID.
	FreeAddress = Op[Holding, None]{Route: "DELETE /ip/{id}"}
	// ListAddresses lists all addresses in use on this host.
	ListAddresses = Op[None, []OwnedAddresses]{Route: "GET /ip"}
	// GetDefaultSubnet returns the subnet from which addresses are allocated by default.
	GetDefaultSubnet = Op[None, netip.Prefix]{Route: "GET /ipinfo/defaultsubnet"}
	// GetWaiting returns the reasons why requests are waiting.
	GetWaiting = Op[None, []string]{Route: "GET /ipinfo/waiting"}
)

// The operations on the division of the address range among peers.
var (
	// Prime waits until the peers have divided the range.
	Prime = Op[None, None]{Route: "GET /ring"}
	// HandOver gives all of this peer's space to another peer, before a reset.
	HandOver = Op[None, None]{Route: "DELETE /peer"}
	// RemovePeer takes over the space of a dead peer. It warns if the peer has none.
	RemovePeer = Op[PeerRef, Takeover]{Route: "DELETE /peer/{peer}"}
	// RepairSpace resolves address conflicts, and returns what it has done, or "".
	RepairSpace = Op[None, string]{Route: "POST /ipinfo/repair"}
)

// Takeover is the reply of RemovePeer.
type Takeover struct {
	Addresses uint64 // how many
	Warnings
}

// Holding is a holder of addresses, with an address or a subnet.
type Holding struct {
	ID     string       `form:"id"` // any text, usually a container's ID
	Prefix netip.Prefix `form:"cidr"`
	Assume bool         `form:"noErrorOnUnknown,loose"` // a claim succeeds at once if the address's owner is unreachable
}

// Anonymous is the ID for holders without one. Each such holder is stored under its address.
const Anonymous = "_"

// OwnedAddresses lists the addresses of one ID.
type OwnedAddresses struct {
	ContainerID string   `json:"containerid"`
	Addrs       []string `json:"addrs"`
}
