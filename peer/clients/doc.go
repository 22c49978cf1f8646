// Package clients is the catalogue of the network's stock WireGuard clients. All hosts agree on it without an external store. It is a pure
// core: it uses no socket, clock, file or goroutine.
//
// # Terms
//
//   - Client: a device with a WireGuard key, a name and addresses. The catalogue holds only its public key.
//   - Identity: the WireGuard peer that a client connects to. Its key is derived from a password, so all hosts share it.
//   - Record: the latest revision of a client, or its removal.
//   - Visit: a client's latest session: the host, the handshake's timestamp, the client's endpoint and its traffic.
//   - Grant: a network that a client may reach, by name. It is part of the record.
//   - Seat: the client's addresses in such a network. It is part of the visit, and the next host takes it over.
//
// # How hosts agree
//
// Records and visits travel in the hosts' logs (package gossip), in messages that their senders sign (package peer). Every host stores all
// of them, and they outlive their origin (gossip.Log.Adopt). Copies converge in any order. Of two records a removal wins, then the higher
// revision, then the one that disables the client. Of two visits the later handshake wins, by the client's own clock.
//
// Partitioned hosts may add clients that conflict. The older one wins, by creation time and then by ID. The younger one stays listed with
// a fault, and no host serves it.
//
// Core is not safe for concurrent use. Step takes an Input and returns Effects, which must be performed in order. Deadline says when the
// next Tick is due, and Check verifies the invariants. A View is immutable.
//
// Sessions belong in peer/session, packets in stack/gateway, and the choice of addresses in ipam.
package clients

//go:generate protoc -I ../.. --go_out=../.. --go_opt=paths=source_relative peer/clients/clients.proto
