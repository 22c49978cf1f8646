// Package plugin serves Docker's remote network driver and IPAM driver protocols (moby/moby, libnetwork/docs/remote.md and ipam.md) on unix
// sockets. dockerd finds a driver by its socket: /run/docker/plugins/NAME.sock is the driver NAME.
//
// # Nouns
//
//   - A Driver manages networks and addresses. This package only translates dockerd's requests.
//   - A pool is the subnet of a network. The Driver chooses its ID.
//   - An endpoint is a container's membership in a network. dockerd chooses the IDs of both.
//
// dockerd makes these calls for one container:
//
//	RequestAddress ─► CreateEndpoint ─► Join (its network namespace is there, its program does not run yet) ─► Finish
//	Leave ─► DeleteEndpoint ─► ReleaseAddress
//
// Since Docker 29, dockerd removes the network from the container's settings for good if anything fails after CreateEndpoint. Join
// therefore fails only if the Driver refuses it, and not for a driver that is late or gone: see joinUnaided.
//
// dockerd holds locks during a call. It retries a dead socket for half a minute, and waits for an answer without limit. A socket therefore
// lives no longer than its Server, and every request is answered within a timeout, if necessary with an error. StandIn answers
// after the driver has stopped. A Front also covers a driver that has crashed or is stalled.
//
// A Server calls its Driver's methods concurrently. It starts goroutines only inside Run.
package plugin
