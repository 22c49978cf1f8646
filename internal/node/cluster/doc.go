// Package cluster keeps this host in the network. It runs peer.Mesh over the control connections, and stores the identity and passwords.
//   - Mesh owns peer.Mesh: it feeds in events and publishes the View. Other packages subscribe to messages and views.
//   - Secrets holds the accepted and the retired passwords and the invitations. It gives an open network its first password, and pairs
//     with targets that have another (pairing.go).
//   - Memory is the state read at start: key, name, passwords, and the peers of the last run. A first launch makes a password.
//   - Door keeps a newcomer's state from its peers, and a Link lets it read theirs. Package join uses both.
//   - HostAddresses finds the addresses at which other hosts may reach this one.
//   - Package calls asks other hosts, and package coreloop drives the cores that replicate state over the mesh.
//
// A target without a port means the daemon of this network on that host; see search.go.
//
// # How changes spread
//
// Each peer publishes one signed, versioned record: name, nickname, key, addresses, and links with round-trip times. After a change, such
// as a new connection, peer.Mesh signs a new version, and the Mesh saves state, publishes a new view and sends the record to the
// neighbours. A neighbour verifies the signature, keeps the newer version and forwards the exact bytes; a large network forwards along a
// spanning tree. Every 30 s neighbours compare checksums of all records and repair any differences.
//
// Above 32 peers, each peer keeps control connections to only about nine others: its neighbours on a ring of hashed names, and a few chosen
// by rendezvous hashing. Subsystems reach their counterparts with signed messages (peer.SendMessage) that are forwarded hop by hop. Data
// sessions, status and report read the published view, so they never wait for the loop.
//
// Control connections are TCP with Noise XXpsk3. The static key is the peer's identity and its WireGuard key. The pre-shared key is random,
// or Argon2id of a chosen password, or all zeros without one. Send queues are bounded and merge messages, so a stuck peer delays no other
// and is disconnected by a write deadline. To save memory, lists that grow with the network use few size classes (see peer.RoundCapacity).
//
// Decisions about the mesh belong in package peer, and the paths of frames in package dataplane.
package cluster
