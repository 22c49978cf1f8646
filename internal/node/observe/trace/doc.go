// Package trace implements `weave trace`. It gathers facts at both ends of a connection, and package diagnosis explains them.
//
// The host on which the command is typed finds the ends in a survey, and then makes two calls to the host of each:
//
//	open at the source ─► open at the destination ─► finish at the source ─► finish at the destination
//
// Open creates sockets inside the container, reads its kernel's state, and starts to watch. The source chooses the probe's port, which the
// destination needs for its packet filter. Finish sends the probe if the end is the source, returns what was seen, and closes the sockets.
// The kernel queues the frames in between, so no goroutine runs. An end that is never finished closes by itself.
//
// Before that, the source's host resolves the destination's name as the container does (lookup.go). Each replica in the answer gets
// these four calls (replicas.go). A name that the survey lacks is looked for in all hosts' engines (engines.go). If the source is a
// WireGuard client, its host builds the probe's packets and passes them to the gateway (client.go). An address that nobody has in the
// network is looked for on the outlets of the source's neighbours (outlets.go).
//
// The replicas of a Service of Kubernetes are its ready endpoints, each at its own port. If all are reached, one more probe goes to the
// ClusterIP, which counts as an address in the network while it leads only to pods (services.go).
//
// The caller may be another host. It chooses only the container, the destination and the port. A probe has fixed contents, goes to one
// unicast address in the network, and is bound to weave's interface. Each host limits the rate of the ends that it opens, and logs them.
// The same holds for lookups, which go only to the container's own name servers.
//
// A Tracer is safe for concurrent use.
package trace
