// Package containers attaches containers and other namespaces of this host to the network.
//
// The nouns:
//
//   - Containers does what users ask for: it finds what they mean (locate.go), gets addresses, an interface and names for it (join.go), and
//     remembers that in a record, so that a container that starts again has what it had.
//   - Interfaces belong to the registry (package ports). Drivers reach it through dockerports.go and pluginports.go, and CleanUp releases
//     what any of them leaves behind.
//   - Engines follows Docker and Podman. Their events, their hooks and the API proxy all end in joinContainer, which is idempotent.
//   - Proxy is the Docker API with containers that join.
//
// Engines calls Containers, and Containers calls the registry, never the other way. All may be called concurrently: one change of a
// container runs at a time (holds).
//
// # How an attach travels
//
// weave attach 10.2.1.1/24 web → POST /attach on the unix socket (peer credentials checked) → Containers.Attach resolves the target to a
// namespace (device and inode) and merges the addresses into its record → the allocator claims or finds addresses → the attachment is
// saved → runtime/netlink compares what is wanted with what the kernel shows and performs the difference as ordered steps, undone in
// reverse if one fails → addresses are announced (gratuitous ARP, unsolicited neighbour advertisement) → names are registered → the
// reply. A start of the daemon runs the same comparison over all saved attachments: crash recovery and attach are the same code. A
// running container is never touched by a restart.
//
// Engines works on one container one thing after the other, and a newer event cuts an older one's work short. A container that starts
// gets what its record says, or what its labels and variables ask for (runtime.RequestOf).
//
// What does not belong here: which address is free (package allocator), who answers for names (names), the host itself (expose).
package containers
