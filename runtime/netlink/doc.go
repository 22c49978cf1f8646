// Package netlink performs the steps that package runtime plans. It creates the host's bridge, gives namespaces their interfaces, and reads
// their state.
//
// A Host is the network namespace that the daemon started in: the machine's own, one made by `ip netns`, or one in a user namespace. "Host"
// always means that namespace here. A Host also embeds the packet filter (package firewall) and the kernel path (package fastdp), and
// coordinates them where a change concerns all parts: a reset, a new MTU, a segment. Packages netns and nft are their common base.
// It also adds containers' ports to the flow cache (package flowcache). A Scratch runs the same code in temporary namespaces, to find out
// what the kernel lacks.
//
// # Guarantees
//
//   - Every operation is idempotent. If a step fails, the steps before it are undone.
//   - Closing a Host or its kernel path removes nothing from the kernel, but switches the flow cache off, and ends the exemption
//     from connection tracking that an exposed host has for it.
//   - A kernel without IPv6 or nf_tables, or with read-only sysctls, is not an error.
//   - Weave owns the namespaces of WireGuard and of the segments entirely. In a container it owns its interface, the tables that packages
//     firewall and queries list, the routing rules and tables of shortcut.go and queries.go, and the routes of sites.go.
//   - All methods of a Host except Close are safe for concurrent use.
//
// The package makes no decisions (package runtime), opens no TAPs (package tun), and does not talk to engines.
//
// # Design
//
//   - A veth's inner end is created in the container instead of being moved there. That leaves fewer steps to undo.
//   - The name server has a link-scope address that is the same on every host, and sockets bound to the bridge. It is reachable from every
//     subnet without making the host part of one, and the address stays valid when containers move.
//   - A segment is a network namespace with its own bridge. With a second bridge in the host's namespace, only rules would stop the host
//     from answering and forwarding, and a flush of them would join the networks. The namespace also lets the same code use the same
//     interface names. VLAN filtering on one bridge is missing from some kernels.
//   - Daemons in one namespace each have their own bridge (weave, weave2 and so on). Otherwise the second would take over the first one's.
package netlink
