// Package wiring creates and keeps the interfaces of containers and of the host. Netlink calls belong to runtime/netlink.
//
//   - Package ports is the registry of containers' interfaces. Package rootless wires them without root.
//   - Package keeper carries their files over a restart.
//   - Guard repairs what other programs change on the bridge, and MTU implements --mtu auto.
//
// # The host's stack
//
// A Stack is the TCP/IP stack that has the host's own addresses:
//
//   - KernelStack, with root, puts them on the bridge, and on a veth to the bridge of each other segment. The kernel forwards ports where it
//     can, and this process relays the rest: loopback addresses, and ports with a PROXY header.
//   - UserStack, without root, puts them into each segment's stack in this process (package rootless), and relays all ports.
//
// A Stack decides and saves nothing: package access chooses its addresses and ports.
// Calls of Set must not overlap, nor those of Forward. All else is safe for concurrent use.
package wiring
