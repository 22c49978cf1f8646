// Package drivers decides when this host's containers and namespaces are attached and released. Package attach does it. The packages
// docker and podman know those engines' habits.
//
//   - Verbs serves users' requests: attach, detach, dns-add, dns-remove and ps.
//   - Watcher follows the engines. Their events, their hooks and the API proxy all end in Join, which is idempotent. It attaches a container as
//     its record says, or else as its labels and variables request (runtime.RequestOf). A restart of the daemon repeats that for all running
//     containers, and does not disturb them.
//   - A container that joins an attached namespace becomes a member of its endpoint (members.go).
//   - A container whose labels cannot hold from its first packet is killed (late.go).
//   - CleanUp releases what any way in has left behind. A running container that could not be attached, or whose interface does not work, is a
//     problem of the host (conditions.go).
//
// All methods are safe for concurrent use.
//
// # Plugins
//
// Endpoints gives containers interfaces at the request of the CNI and netavark plugins. Their protocols are in runtime/cni and
// runtime/netavark.
//
// An endpoint is a container's membership in one network, from JoinEndpoint to LeaveEndpoint. Its ID consists of the container's ID and the
// interface's name, since engines know no other. Its Owner is the engine's network that requested it.
//
// The network is the default network, or a network of the catalogue with its own segment. Addresses come from addresses.Subnets, as for
// Docker's networks, so a network works with any engine. Endpoints keeps no state: it translates requests into ports, one at a time for
// each container.
//
// Later plugins of a CNI chain may change an interface's MAC address. The endpoint adopts the new address only if the runtime confirms it,
// by CHECK or in its saved result. A container that changes its own MAC address stays cut off.
//
// # Discovery
//
// Discovery shows the containers of all hosts in some networks, at the socket of `weave launch --discovery`.
//
// It builds each listing from the members.Table, which every host has anyway, and asks no host and no engine. runtime/discovery serves it.
//
// A container has the health that its engine reports. Two states are weave's own: its host is away, or it is stopping. As in DNS, such a
// container takes no requests if a replica can, and otherwise goes on taking them. So the restart of a daemon removes no route. Replicas
// share a name and have the same labels: in a proxy's network, unrelated projects often have a service of the same name.
//
// A new daemon accepts no connection before it has heard from the other hosts, because a short list would remove routes. The endpoints
// that the last daemon has saved stand in for a host that does not answer in time.
package drivers
