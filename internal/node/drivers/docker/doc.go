// Package docker is all that the daemon does for Docker alone: its network drivers, its API proxy, and its habits.
//
// # Nouns
//
//   - Part connects the rest to package drivers as its Driver, and to package names as its LocalNames.
//   - Nets is the driver that dockerd calls (plugin.Driver), for `docker run --net=weave` and `networks:` in a compose file. It also keeps
//     dockerd's networks and the Catalogue in sync. Swarm is the driver for a swarm's networks.
//   - The Catalogue is what all hosts agree on: names, subnets, segments.
//   - A pool is the subnet of a network. Its ID describes it completely, so the daemon keeps no state for it.
//   - An endpoint is a container's membership in one network, from CreateEndpoint to DeleteEndpoint. The registry of ports stores it.
//   - An outlet is a container's way out: its interface on docker_gwbridge, or on another of Docker's bridges.
//   - A joiner is a container with --network container:NAME.
//   - Proxy serves the Docker API and attaches the containers created through it.
//
// # How a network reaches all hosts
//
//	docker network create N ─► RequestPool, CreateNetwork (without the name) ─► event ─► sync: asks dockerd for the name
//	                                                                                       │ Catalogue.Create: a segment
//	another host: the Catalogue has changed ─► sync: N is created in its dockerd too   ◄───┘
//
// Each dockerd has a copy of N. This host wants N while a client has created its copy, or while that has containers: see wishes.go. A
// client's removal ends the wish, and Sync brings the copy back if N stays for other hosts.
//
// Sync also reports the subnets of dockerd's other networks to the Catalogue, and keeps dockerd from choosing those of other hosts: see
// steer.
//
// # Docker's habits
//
// dockerd owns an address from RequestAddress to ReleaseAddress; addresses.Subnets allocates it. It names a container only once that runs:
// starting.go finds out which one an address is for, and preview.go finds its name and labels. It does not retry a restart that has failed:
// stranded.go does. It resolves the names in its other networks itself: localnames.go knows them.
//
// Since Docker 29, dockerd forgets a container's network if its start fails after CreateEndpoint. So CreateEndpoint does all that may
// refuse (Wiring.Lease), and Join fails only for labels that cannot be read or enforced (Wiring.HandOver). audit.go reports the containers
// that lack a network all the same.
//
// Updaters such as Watchtower recreate a container with its old MAC address, and any IP address. No host knows of that MAC address while the
// container is stopped. So the drivers choose random ones, and announce them to the neighbours.
//
// The functions of offline.go work while no daemon runs. All methods may be called concurrently.
//
// What does not belong here: the protocols (runtime/plugin, runtime/proxy), records and names of containers.
package docker
