// Package rootless attaches containers when the daemon runs without root.
//
// Two types replace the bridge. Both add ports to the switch (package datapath):
//
//   - Wiring runs a child process (Inside) in each container's namespaces. The child creates a TAP device and passes the descriptor back.
//     Frames between these ports never leave the daemon. The devices stay when it exits. The next daemon takes them from package
//     keeper, or else opens them again. Containers in one user namespace share children, because starting a process costs more than its
//     work.
//   - Presence is a TCP/IP stack in this process (stack/host). It holds the host's addresses and the name server, and provides outbound
//     access for containers that have no other.
//
// Published ports reach local containers by shortcuts: sockets created in the container's network namespace (runtime/rootless), whose
// connections bypass the switch.
//
// A TAP has one queue, so the workers read ahead in it (datapath.LocalPort). The number of queues is fixed with the device: an earlier
// release could not open one with several, and its own devices could not get more.
//
// Wiring is safe for concurrent use and makes one change at a time.
//
// Package drivers decides which containers are attached, and with which addresses.
package rootless
