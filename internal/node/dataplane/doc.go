// Package dataplane opens the switch, its sockets and the host's bridge. It keeps a session with each peer, and chooses how frames reach
// it: by a UDP address, a relay, the control connection, or the kernel path.
//
//   - SessionLoop owns session.Machine. It performs handshakes, sends heartbeats, and publishes the table that package datapath reads.
//   - Fastdp is the part of it that moves peers onto and off the kernel path, as peer.FastPaths decides.
//
// # Paths in user space
//
// The session loop is one goroutine. It takes handshake messages from the receivers through a bounded queue and sends heartbeats on every
// candidate path. peer.Paths chooses among the candidates that answer. A path without a relay is a link. The mesh learns of links and
// computes routes from them. A route names the neighbour that relays.
//
//	to a relayed peer    outer data message (session with the neighbour) [ RELAY head [ inner message (session with the peer) ] ]
//	at the relay         decrypt the outer message · look up the next hop · encrypt for that neighbour · send
//	at the peer          decrypt the outer message · decrypt the inner one in place · deliver as usual
//
// A peer keeps its last hop while it has no route, so that a relay carries frames again as soon as its links are back. A handshake that
// found no route is repeated when one appears, and so is one whose control connection is replaced. One that crossed the peer's is
// repeated if its key gets no answer (keyTrial).
//
// # The kernel path
//
// Two or three VXLAN devices are isolated bridge ports, like the TAP. At each end, a peer is in exactly one of two sets. In the kernel's
// set, the VXLAN flood list names it and Switch.Bypass excludes it from the user-space flood. Otherwise user space floods to it. A unicast
// frame takes the port on which the bridge has learned its destination. Unknown destinations go to the TAP only. If their peer is in the
// kernel's set, user space puts them into the tunnel, so that the remote kernel learns the source.
//
// Full-size heartbeats over VXLAN prove a path; their numbers come back over the session. During a move the peer is briefly in neither set
// while the TAP's queue is drained, so that no broadcast arrives twice (Fastdp.move). The changes to the kernel and the disk take
// milliseconds. A worker therefore makes them, in the order in which the loop decided them (fastQueue). A report that a path has ended
// waits for it, and so do those of a path that is being opened; heartbeats do not. The devices, their lists and their nftables table
// outlive the daemon. The next daemon adopts them for the peers that it may talk to (peer.Scope). Carried tells other loops which peers are
// on the path, so that they keep the names and rights of those peers' containers.
//
// In a sparse network a neighbour always has the kernel path, and a distant peer has it while the pair is busy. The frames that user space
// sends show when that begins, and the kernel's forwarding entries when it ends (Fastdp.inspect). The session with such a peer stays alive.
//
// Where data must be encrypted, package encryption/manager protects an address before it is allowed or sent to, and until shortly after
// that ends. With WireGuard, the peer has a tunnel address (encryption.TunnelAddr) that peer.FastPaths and the VXLAN lists treat like any
// other.
//
// Among several links the path follows the session's choice, with a delay (fastLink). It moves by leaving the path and probing anew.
//
// Segments have their own VXLAN devices (package fastdp). A peer's set and its encryption are the same for all segments. A segment floods
// only to the peers that have agreed on it (SessionLoop.Agree). Without such floods, the other end learns no address to send to.
//
// # Overload
//
// Repair work shrinks under load, or it would keep up the overload that caused it. Heartbeats and their timeouts stretch with the lag of
// either end (peer.Paths), and a loop that is late repeatedly ticks less often (lateness). Queued handshakes are taken newest first, and
// unanswered ones back off. A loop that stays late reports a shortage of processor time (SessionLoop.Short).
//
// # MTU and flooding
//
// A peer's record states the largest packet that its containers accept: a fixed number or, with --mtu auto (wiring.MTU), the size that fits
// all of its paths. Hosts with auto use the smallest size in any record. The transmitter answers a larger packet as a router would
// (stack.TooBig). TCP handshakes are clamped to the path (stack.ClampMSS, and package firewall in attached namespaces).
//
// In a small network a broadcast is encrypted for each peer separately. With more than 32 peers, short broadcasts are flooded: each
// neighbour accepts a frame once, recognizes copies by their hash, and passes it on. Sessions are then created on demand.
//
// # Design
//
//   - The path MTU is probed along with the heartbeats, with all sizes at once. A smaller link on the way would silently drop every full
//     frame.
//   - Unknown unicast goes to the TAP only, so that a frame takes one path even if the two ends disagree.
//   - Above 32 peers, neighbours flood over all connections and suppress copies. One ARP request among a thousand peers would otherwise
//     need a thousand sessions, and a spanning tree of connections is not always complete.
//   - Busy peers get the kernel path without a control connection. Each connection would change two records on all hosts and carry a copy of
//     every flood, and a database has a thousand clients. Trust is agreed on a connection, so such a pair never uses clear text with a password.
//
// Frames are handled in package datapath. The mesh decides who is a peer, and publishes that in its View.
package dataplane
