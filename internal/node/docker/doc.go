// Package enginenets implements Docker's networks on weave: `docker run --net=weave` and `networks:` in a compose file.
//
// # Nouns
//
//   - Nets is the driver that dockerd calls (plugin.Driver). It also keeps dockerd's networks and the Catalogue in sync.
//   - The Catalogue is what all hosts agree on: names, subnets, segments.
//   - A pool is the subnet of a network. Its ID describes it completely, so the daemon keeps no state for it.
//   - A ticket is an address of the allocator's range that stands for an address of a subnet outside that range. Holding the ticket
//     reserves the address on all hosts.
//   - A holder is the owner ID under which the allocator records an engine's address. It is random, because dockerd requests addresses
//     before it names the container.
//   - An endpoint is a container's membership in one network, from CreateEndpoint to DeleteEndpoint. The registry of ports stores it.
//
// # How a network reaches all hosts
//
//	docker network create N ─► RequestPool, CreateNetwork (without the name) ─► event ─► sync: asks dockerd for the name
//	                                                                                       │ Catalogue.Create: a segment
//	another host: the Catalogue has changed ─► sync: N is created in its dockerd too   ◄───┘
//
// Sync also reports the subnets of dockerd's other networks to the Catalogue, and keeps dockerd from choosing those of other hosts: see
// steer.
//
// # Ownership of addresses
//
// The engine knows which containers exist, also across restarts. It owns an address from RequestAddress to ReleaseAddress. Releases are
// lost while no daemon runs, so the next daemon calls FreeUnused to free the unused addresses.
//
// A host acquires tickets before it needs them, so that it can start containers alone: see Stock.
//
// A container that starts again claims its earlier address like any free one: see TakeAgain.
//
// A release names only the address, and may come late or twice. An address is therefore freed only if no port has it and it is not pinned.
// A pin lasts from before the allocator is asked until a port has the address.
//
// All methods may be called concurrently. Only timers start goroutines.
//
// What does not belong here: the protocols (runtime/plugin), creating interfaces (Wiring), names of containers.
package docker
