// Package peer decides which hosts belong to the network, how they are connected and which path frames take between them. It is a pure
// core: it opens no socket, reads no clock, starts no goroutine and writes no file. The code that feeds it inputs and performs its effects
// is called the driver.
//
// Terms:
//   - Identity: a peer's Ed25519 key, and the X25519 key derived from it for Noise and WireGuard.
//   - Name: six bytes, derived from the key unless the operator chose them. A name is pinned to the first key seen with it.
//   - Incarnation: one run of a peer's daemon, identified by a random number.
//   - Ruling: an operator's decision to expel, remove or readmit a key. It applies to the whole network.
//   - Contact: a peer's key, names and addresses, which outlast its record. They let an operator name a host that is dead.
//   - Ephemeral peer: one that the others forget when it leaves, or has been unreachable for its timeout; see ephemeral.go. The rest are lasting.
//   - Record: a peer's versioned description of itself and its links, signed by that peer (Signed). Other peers forward the signed bytes
//     unchanged.
//   - Topology: the newest record of every peer, as a CRDT.
//   - Connection: a control connection (TCP, Noise) that the driver opened or accepted. It is joined once its Hello is accepted; the peer
//     at its other end is then a neighbour.
//   - Target: an address that the operator asked to connect to. Attempt: the dialling state of one address, a target or a discovered one.
//     Only a few dials are under way at once; see dialwindow.go.
//   - Sparse network: one that is too large for a full mesh of connections; see overlay.go. A peer without a connection is then
//     distant, and uses the kernel path only while the pair is busy; see fastdemand.go.
//   - Paths chooses the data path to one peer. FastPaths chooses the peers that use the kernel path. Scope says which of them may use it
//     without a connection.
//   - Mesh: the state machine of the control plane. Step takes an Input and returns Effects, Deadline returns when the next Tick is due,
//     and Check verifies the invariants. View is the immutable snapshot that it publishes.
//
// The methods of a Mesh must not be called concurrently. A published View and everything it points to is immutable, so any number of
// goroutines may read it. The package's functions are safe for concurrent use; the methods that change a Topology are not.
//
// Frames and sessions belong in stack and peer/session, sockets in peer/control and peer/link, and the addresses and names of containers in
// ipam and dns.
package peer
