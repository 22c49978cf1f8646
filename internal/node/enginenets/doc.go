// Package enginenets has engines' own networks on ours: what `docker run --net=weave` and `networks:` in a compose file mean.
//
// # Nouns
//
//   - Nets is the driver that dockerd asks (plugin.Driver), and keeps dockerd's networks and the Catalogue alike.
//   - The Catalogue is what all hosts agree on: names, subnets, segments.
//   - A pool is the subnet of a network. Its id says all there is to know of it, so that nothing is lost with a daemon.
//   - A ticket is the address of the allocator's range that stands for one of a network whose subnet is elsewhere. Who holds the ticket
//     has the address, on all hosts.
//   - A holder is what the allocator knows an engine's address by. dockerd asks for addresses before it says for whom.
//   - An endpoint is a container's place in one network, from CreateEndpoint to DeleteEndpoint. The registry of ports keeps it.
//
// # How a network gets to all hosts
//
//	docker network create N ─► RequestPool, CreateNetwork (without the name) ─► event ─► sync: asks dockerd for the name
//	                                                                                       │ Catalogue.Create: a segment
//	another host: the Catalogue has changed ─► sync: N is made in its dockerd as well  ◄───┘
//
// # Who owns what
//
// Which containers there are is the engine's to know, and it keeps that over restarts. An address is the engine's from RequestAddress to
// ReleaseAddress. While no daemon runs nobody hears of a release, so Settle compares notes when there is one again.
//
// A release names an address only, and may come late or twice. So an address is freed only while no port has it and it is not pinned. A pin
// lasts from before the allocator is asked until a port has the address.
//
// All methods may be called concurrently. Goroutines are started by Follow only.
//
// What does not belong here: the protocols (runtime/plugin), how interfaces are made (Wiring), names of containers.
package enginenets
