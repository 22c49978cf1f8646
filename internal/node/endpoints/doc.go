// Package endpoints gives containers interfaces when their engines' plugins ask for them: CNI's, and netavark's.
//
// The nouns: an endpoint is a container's place in one network, from JoinEndpoint to LeaveEndpoint. Its ID is the engine's id of the container
// with the name of the interface, as engines know no other. An owner is the engine's network that asked for it.
//
// The network is the common Ethernet or one of the Catalogue, which has a segment. Addresses come from enginenets.Subnets as those of Docker's
// networks do, so that nobody has to know which engine a network is used with. The package keeps no state: it translates requests into ports.
//
// Later plugins of a CNI chain may give an interface another MAC address. The endpoint adopts it on the runtime's word only: by CHECK, or by
// the result that the runtime saves. A container that changes its own address stays cut off.
//
// All methods may be called concurrently; requests about one container wait for each other.
//
// What does not belong here: the protocols (cmd/weave), interfaces and names (Wiring), which networks there are.
package endpoints
