package api

import (
	"context"
	"net/netip"
)

// Anonymous is the ID for holders without one. Each such holder is stored under its address.
const Anonymous = "_"

// Holders assigns addresses to IDs. An ID is any text, usually a container ID. All methods except Lookup may block until the context ends,
// and then return an error without any effect.
type Holders interface {
	// Allocate returns an address in subnet, or in the default subnet if subnet is invalid. The same ID gets the same address again.
	Allocate(ctx context.Context, id string, subnet netip.Prefix) (netip.Prefix, error)
	// Claim assigns a specific address. With assume, it succeeds at once if the address's owner is unreachable.
	Claim(ctx context.Context, id string, cidr netip.Prefix, assume bool) error
	// Lookup returns the addresses of id, limited to subnet if that is valid.
	Lookup(ctx context.Context, id string, subnet netip.Prefix) ([]netip.Prefix, error)
	// Free releases addr, or all addresses of id if addr is invalid.
	Free(ctx context.Context, id string, addr netip.Addr) error
}

// Space manages the division of the address range among peers.
type Space interface {
	// Owned lists all addresses in use on this host.
	Owned(ctx context.Context) ([]OwnedAddresses, error)
	// Prime waits until the peers have divided the range.
	Prime(ctx context.Context) error
	// Settle performs a RemovePeer, HandOver or Repair, and returns the text to print.
	Settle(ctx context.Context, what any) (string, error)
	// Waiting returns the reasons why requests are waiting, and the default subnet.
	Waiting() (reasons []string, defaultSubnet netip.Prefix)
}

// Requests for Space.Settle.
type (
	// RemovePeer takes over the space of a dead peer, by name or nickname.
	RemovePeer struct{ Peer string }
	// HandOver gives all of this peer's space to another peer.
	HandOver struct{}
	// Repair resolves address conflicts.
	Repair struct{}
)

// OwnedAddresses lists the addresses of one ID.
type OwnedAddresses struct {
	ContainerID string   `json:"containerid"`
	Addrs       []string `json:"addrs"`
}
