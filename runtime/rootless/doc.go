// Package rootless works in the namespaces of an ordinary user's containers. A multithreaded process cannot enter a user namespace, so a
// child process enters them through nsenter(1), with the rights that the user has there.
//
//   - Run starts a child and sends it a request. The child calls ReadRequest and Reply. The reply may carry file descriptors.
//   - A Pool keeps sockets ready that a child created in its network namespace. They keep the namespace alive, so the Pool must be closed
//     when the container ends.
//   - A Watch detects whether a namespace still has processes. An open TAP keeps its namespace alive, so the TAP cannot show that.
//
// Run and a Pool may be used concurrently. A Watch belongs to one goroutine.
//
// The child's work is in runtime/netlink.Inside and tun; internal/node/wiring/rootless connects them.
package rootless
