// Package hostnet connects the host itself to segments. A Stack is the TCP/IP stack that has the host's addresses:
//
//   - KernelStack, with root, puts them on the bridge, and on a veth to the bridge of each other segment. The kernel forwards ports where it
//     can, and this process relays the rest: loopback addresses, and ports with a PROXY header.
//   - UserStack, without root, puts them into each segment's stack in this process (package rootless), and relays all ports.
//
// The daemon chooses one. A Stack decides and saves nothing: package expose chooses its addresses, and package services its ports.
// Calls of Set must not overlap, nor those of Forward. All else is safe for concurrent use.
package wiring
