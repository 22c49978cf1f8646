// Package host puts a host on the overlay without the kernel's help. It runs a TCP/IP stack (gVisor's netstack) in this process, as a
// port of the user-space switch.
//
// # Types
//
//   - A Host is the stack with its addresses. It answers ARP, neighbour discovery and ping, and can dial and listen.
//   - Its Port behaves like a TAP queue. A packet is a virtio-net header of HeaderLen bytes and an Ethernet frame, which in both directions
//     may be a super-frame with a partial checksum (virtio 1.2, section 5.1.6; see package tun). TryRead returns what the stack sends,
//     and WriteV delivers to it.
//   - A Forward listens on one side and connects to the other: Publish from a kernel socket to the overlay, Import the other way.
//     PublishProxied also tells the target who the client is, in a header of the PROXY protocol.
//   - Shortcuts reach local containers through sockets in their network namespaces, bypassing the switch and the stack. A published port
//     uses one if it can, so the bytes stay in the kernel. Each chunk is checked against the policy as if it were a frame, and forbidden
//     data waits as TCP would. If a shortcut fails, the connection is tried again through the stack.
//   - A Relay runs Forwards between kernel sockets, on a host whose kernel has the overlay addresses.
//   - The egress is a second stack that accepts any destination and relays it through kernel sockets, for containers without other outbound
//     access. It is separate so that the Host never answers for an address that is not its own.
//   - A Proxy serves SOCKS5 and HTTP to the host's programs and connects them to names on the overlay.
//
// # Concurrency
//
// Only one goroutine at a time may call Port.TryRead or use a Pinger. Everything else is safe for concurrent use, and fails with ErrClosed
// once the Host is closed. New starts netstack's goroutines, so the caller must call Run or Close; all have ended when these return.
//
// Every table is bounded (Limits). Excess connections are refused. Dropped frames are counted (Stats).
//
// The package does not switch frames (package stack), choose names or addresses, configure the kernel's interfaces, or log.
package host
