// Package containers decides when this host's containers and namespaces are attached and released. Package attach does it. Neither names
// an engine.
//
//   - Verbs serves users' requests: attach, detach, dns-add, dns-remove and ps.
//   - Watcher follows the engines. Their events, their hooks and the API proxy all end in Join, which is idempotent. It attaches a container as
//     its record says, or else as its labels and variables request (runtime.RequestOf). A restart of the daemon repeats that for all running
//     containers, and does not disturb them.
//   - A container that joins an attached namespace becomes a member of its endpoint (members.go).
//   - CleanUp releases what any way in has left behind. A running container that could not be attached, or whose interface does not work, is a
//     problem of the host (cutoff.go).
//
// All methods are safe for concurrent use.
package drivers
