// Package rootless works in the namespaces of an ordinary user's containers. A multithreaded process cannot enter a user namespace, so a
// child process enters them through nsenter(1), with the rights that the user has there.
//
// # Nouns
//
//   - A Request names the namespaces and the child's input. The reply may carry file descriptors. Serve is the child's side.
//   - A Pool keeps Sockets ready that a child created in its network namespace. They keep the namespace alive, so the Pool must be closed
//     when the container ends.
//   - A Watch detects whether a namespace still has processes. An open TAP keeps its namespace alive, so the TAP cannot show that.
//
// # Who may call what
//
// Run and a Pool may be used concurrently. A Watch belongs to one goroutine.
//
// # What does not belong here
//
// The child's work (runtime/netlink.Inside, tun). internal/node connects the two.
package rootless
