// Package gossip replicates one versioned log per peer to all peers. It carries DNS names, the endpoints of policies, networks and clients.
// It is a pure core: it uses no socket, clock, file or goroutine.
//
// Terms:
//   - Origin: the peer that a log belongs to. Only the origin changes its entries and numbers the versions, so clocks do not matter.
//   - Incarnation: a random number that a peer draws when it starts. Each incarnation starts a new log.
//   - Entry: a key and value with the version of its last change. A removed entry stays as a tombstone until there are too many.
//   - Delta: all entries whose last change is in a range of versions. A delta from version 0 starts a listing, which contains all entries
//     except tombstones. An entry that a complete listing lacks has been removed.
//   - Ask: a request to an origin for missing versions.
//   - Digest: a summary with which two peers compare the versions that they hold of all origins.
//   - Receipt: a peer's word that it holds an origin's log up to a version. It is sent only on request, see Input.Confirm.
//
// Each change is broadcast once. A peer applies deltas only without gaps and in the order in which the origin made them. It asks for
// missing versions, with exponential back-off. If the last message is lost, no gap shows; digests find such losses, as each peer
// periodically exchanges them with a random other peer.
//
//	new origin ──► listing ──► complete ──(a gap; a digest has a newer version)──► asked ──► complete
//	                  ▲            │
//	                  └────────────┴── tombstones that it needs are forgotten, or a new incarnation
//
// A Log is not safe for concurrent use. Other cores embed it: they pass events to Step and get back the changes and the messages to send.
// They choose the wire format; Marshal and Unmarshal provide a default.
//
// The meaning of entries belongs in those cores, and the transport of messages in package peer.
package gossip

//go:generate protoc -I ../.. --go_out=../.. --go_opt=paths=source_relative peer/gossip/gossip.proto
