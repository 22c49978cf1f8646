// Package paths keeps a session with each peer and chooses how frames get there: a UDP address, a relay, the control connection, or
// the kernel.
//
//   - SessionLoop owns session.Machine: handshakes, heartbeats on every way, and the table that package datapath looks things up in.
//   - Fastdp is its part that puts peers on the kernel path and takes them off; peer.FastPaths says whom. kernelEncryption and tunnels encrypt
//     that path, by IPsec or WireGuard.
//
// # How frames find their way
//
// The session loop (one goroutine) owns session.Machine: it takes handshake messages from the receivers over a bounded queue,
// publishes new tables, sends heartbeats on every way to each peer and lets peer.Paths choose among those that answer: a UDP
// address, a relay, the control connection. What needs no relay is a link; the mesh hears of links and makes routes of them, which
// say by whose link a relay is reached.
//
//	to a relayed peer    outer data message (session with the neighbour) [ RELAY head [ inner message (session with the peer) ] ]
//	at the relay         open the outer one · look the destination's next hop up · seal for that neighbour · send
//	at the peer          open the outer one · open the inner one in place · as any other
//
// The kernel path. Beside the TAP stand two VXLAN devices, or three, isolated ports of the bridge like it. Each peer is in one set
// at each end: the kernel's, then VXLAN's flood list names it and Switch.Bypass takes it out of ours, or ours. Frames to one
// station take the port behind which the bridge knows it; what it does not know goes to the TAP only, and from there into the
// tunnel if the peer is in the kernel's set, so that the far kernel learns. peer.FastPaths decides: full-size heartbeats by VXLAN, whose
// numbers come back over the session, prove a path. A move goes through a moment in neither set, with the TAP's queue drained
// (fastdp.move), so that no broadcast comes twice. What the kernel and the disk are told for it takes milliseconds, so a worker
// does it (fastQueue), in the order in which the session loop decided it; reports to the other end, which make it visible, wait for
// that. The devices, their lists and their guard (an nftables table) outlive the daemon; the next one adopts them
// for the peers that it may talk to (peer.Scope).
//
// Where data must be encrypted, IPsec or WireGuard protects that path first: IPsec policies that demand ESP of VXLAN packets to and from
// the peer's address, and states with keys that the session exports (Keypair.Export, encryption.DeriveESP). runtime.PlanShields orders
// the steps: policies before states, what opens before what seals, new before old, policies last. internal/node/paths' kernelEncryption has
// one around an address before FastPaths' effects let it in or send to it, and for a moment after. Where the two ends do not both
// have IPsec, it is the kernel's WireGuard: a third VXLAN device, whose socket is in a network namespace with nothing but
// the WireGuard device, whose socket is in the host's (netlink.WireGuard). A peer has an address in there, made of its device's key
// (encryption.TunnelAddr); to FastPaths and VXLAN's lists it is an address like others, and tunnels has the peer in the device as
// kernelEncryption has policies.
//
// Segments have VXLAN devices of their own (netlink: fastsegment.go). Who is in the kernel's set, and what encrypts its path, is one
// decision for all; peers that know no segments are flooded to on the common Ethernet only (Fastdp.share).
//
// MTU. A record says how large packets its peer's containers may be sent: a number, or with --mtu auto (links.MTU) what fits all of
// its paths. Auto hosts take the least that any record says. To whoever sends a station more than its peer takes, transmitter answers as
// a router would (stack.TooBig), and TCP's first packets say what the path takes (stack.ClampMSS; in attached namespaces
// runtime/netlink/clamp.go).
//
// In a small network a frame for everybody is sealed for each peer by itself. In one of more than 32 peers a short one is flooded:
// each neighbour takes it once (known again by a hash of it) and passes it on; and a session is made when a frame asks for one.
//
// # Why so
//
//   - The MTU of a path is probed beside heartbeats, all sizes at once: a smaller link in the middle swallowed every full frame.
//   - Only the TAP gets what the bridge does not know, not VXLAN beside it, so that a unicast frame has one path whatever the two
//     ends think.
//   - Above 32 peers neighbours flood, over all connections, with numbers that stop copies: a thousand peers would need a thousand
//     sessions for one ARP request, and a tree of connections is not always whole.
//
// What does not belong here: frames (package datapath), and who is a peer, which the mesh says in its View.
package paths
