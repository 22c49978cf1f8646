package plugin

import (
	"context"
	"net/netip"

	"weave.example/weave/runtime"
)

// Driver manages networks, endpoints and addresses. Users see its errors, after a prefix of Docker's. When ctx ends, dockerd is told that
// the request failed, so a call that succeeds later must undo its work.
type Driver interface {
	// RequestPool chooses or accepts the subnet of a network that is about to be created.
	RequestPool(ctx context.Context, r PoolRequest) (Pool, error)
	ReleasePool(ctx context.Context, id string) error
	// RequestAddress allocates want from a pool, or any address if want is invalid.
	RequestAddress(ctx context.Context, pool string, want netip.Addr) (netip.Prefix, error)
	ReleaseAddress(ctx context.Context, pool string, a netip.Addr) error

	CreateNetwork(ctx context.Context, n Network) error
	DeleteNetwork(ctx context.Context, id string) error
	// CreateEndpoint returns the endpoint's MAC address, which it chooses if e has none. It is the last call that may refuse a container,
	// so it also creates the interface, under the name that runtime.Lease gives it.
	CreateEndpoint(ctx context.Context, e Endpoint) (runtime.MAC, error)
	DeleteEndpoint(ctx context.Context, network, id string) error
	// Join names the endpoint's interface. dockerd moves it into the network namespace at the path sandbox. Join should not fail; see
	// the package's comment. If it is late, dockerd gets the interface all the same.
	Join(ctx context.Context, network, id, sandbox string) (Joined, error)
	Leave(ctx context.Context, network, id string) error
}

// NamedAllocator is a Driver that uses the container's name, which dockerd sends with a request for an address since Docker 29.
type NamedAllocator interface {
	Driver
	// RequestAddressFor is called in place of RequestAddress. container is "" if dockerd has sent no name.
	RequestAddressFor(ctx context.Context, container, pool string, want netip.Addr) (netip.Prefix, error)
}

// Swarm is a Driver for the networks of a swarm. The swarm's managers choose subnets and addresses (moby/swarmkit, manager/allocator). A
// node has a network only while one of its tasks uses it.
type Swarm interface {
	Driver
	// AllocateNetwork is called on one manager, before any node has the network. Nodes then get the options that it returns. FreeNetwork is
	// called when the network is removed.
	AllocateNetwork(ctx context.Context, n Network) (options map[string]string, err error)
	FreeNetwork(ctx context.Context, id string) error
}

// PoolRequest is the subnet that a user asks for.
type PoolRequest struct {
	Subnet netip.Prefix // invalid: any
	Range  netip.Prefix // the part to allocate from; invalid: all
	V6     bool
}

// Pool is a subnet with an ID that the Driver chose.
type Pool struct {
	ID     string
	Subnet netip.Prefix
}

// Network is a network that dockerd creates. dockerd does not send its name.
type Network struct {
	ID       string
	Subnets  []netip.Prefix
	Options  map[string]string // driver options: --opt
	IPv6     bool              // IPv6 was requested, with or without a subnet
	Internal bool              // --internal; a swarm's manager is not told
}

// Endpoint is a container's membership in a network.
type Endpoint struct {
	ID, Network string
	Addresses   []netip.Prefix
	MAC         runtime.MAC // zero: none yet
	Interface   string      // the name that the user wants in the container, or ""
}

// Joined tells dockerd how an endpoint gets its interface.
type Joined struct {
	Move   string         // the host interface that dockerd moves into the sandbox; "": the container runs without one
	Routes []netip.Prefix // through that interface
	Prefix string         // of its name in the sandbox, to which dockerd appends a number; "": runtime.Inner
}
