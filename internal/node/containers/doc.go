// Package containers attaches this host's containers and other namespaces to the network. It names no engine.
//
//   - Containers serves users' requests. It resolves the target (locate.go), gets addresses, an interface and names for it (join.go), and
//     saves a record, so that a restarted container gets the same again.
//   - Package ports owns the interfaces. Network drivers reach it through leased.go and pluginports.go. CleanUp releases what any of them
//     leaves behind.
//   - Engines follows the engines in config.Engines. Their events, their hooks and the API proxy all end in Join, which is idempotent.
//   - The part for each engine subscribes with its Quirks.
//
// Three parts call back through functions that package node gives them. The ports call Intercept. The allocator calls Reap, Inspect and
// KeptInRange, and Readdress through package expose. The names call Forwards, HealthForNames and ClaimsChanged. All methods but AddQuirks
// are safe for concurrent use. Hold serializes the changes to each container.
//
// # Steps of an attach
//
//  1. `weave attach 10.2.1.1/24 web` sends POST /attach over the unix socket, where the peer's credentials are checked.
//  2. Containers.Attach resolves the target to a namespace (device and inode) and merges the addresses into its record.
//  3. The allocator claims or allocates the addresses, and the attachment is saved.
//  4. The desired state is compared with the kernel's. The difference is applied in ordered steps, which are undone if one fails.
//  5. The addresses are announced (gratuitous ARP, unsolicited neighbour advertisement) and the names are registered.
//
// At its start the daemon runs the same comparison for all saved attachments, so crash recovery and attach share their code. A restart
// does not disturb running containers.
//
// A container that starts is attached as its record says, or else as its labels and variables request (runtime.RequestOf).
//
// A record outlives its container's stop. Its addresses are then free, but allocated last (kept.go), so nothing leaks if no engine reports
// the removal. added.go keeps the names from dns-add.
//
// Weave gets an attached container's DNS queries first. That begins before its interface exists, or for a leased port as soon
// as the namespace does. queries.go decides which names and addresses a container means.
//
// A container's names carry its health (health.go), so that every host can leave it out of its answers.
//
// A copy of a service that belongs to another host is refused, or runs without names (single.go).
//
// A running container that could not be attached, or whose interface does not work, is a problem of the host (cutoff.go). So is one
// that has lost its interface to a join (withdraw.go) or to a reset (reset.go).
//
// Package allocator chooses addresses, package names serves names, and package expose attaches the host itself.
package containers
