// Package control implements the TCP connections over which peers exchange control messages.
//
// # Terms
//
// A Transport listens and dials. A Conn is a connection whose handshake is complete: both ends have the same password (or none), and each
// has proved that it owns its X25519 identity key. An Event reports what happened to the driver, which is the code that runs the Transport.
//
// # On the wire
//
//	preface ──► Noise XXpsk3 handshake ──► frames: encrypted parts of protobuf messages
//
// preface.go, handshake.go and frame.go show the layouts. Package peer/wire defines the messages.
//
// # Concurrency
//
// All methods are safe for concurrent use, and only Run, Try and Redeem block. Run starts all background goroutines and waits for them.
// Each connection has a bounded queue that merges messages. It has one reader, and a writer only while messages are queued.
//
// A peer that does not read delays no other peer. It is disconnected when its socket has accepted nothing for Limits.Write or its queue is
// full. A connection that the network drops silently ends after Limits.Unacked; see keepAlive.
//
// All events go to the channel passed to Run. The driver must keep reading it, or the readers of all connections block.
//
// # Out of scope
//
// Package peer decides which peers to dial and when, what a message means, and whether a key may use a name.
package control
