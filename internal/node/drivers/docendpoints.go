// Package endpoints gives containers interfaces at the request of the CNI and netavark plugins.
//
// An endpoint is a container's membership in one network, from JoinEndpoint to LeaveEndpoint. Its ID consists of the container's ID and the
// interface's name, since engines know no other. Its Owner is the engine's network that requested it.
//
// The network is the default network, or a network of the catalogue with its own segment. Addresses come from addresses.Subnets, as for
// Docker's networks, so a network works with any engine. The package keeps no state: it translates requests into ports.
//
// Later plugins of a CNI chain may change an interface's MAC address. The endpoint adopts the new address only if the runtime confirms it,
// by CHECK or in its saved result. A container that changes its own MAC address stays cut off.
//
// All methods may be called concurrently. Requests for one container are serialised.
//
// What does not belong here: the protocols (runtime/cni, runtime/netavark), interfaces and names (attach), the list of networks.
package drivers
