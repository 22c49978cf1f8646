// Package gossip keeps a versioned log per peer the same on all peers. It is a pure core: no socket, clock, file or goroutine.
// Names, policies' endpoints and networks travel by it.
//
// The nouns:
//
//   - Origin: the peer that a log belongs to. It alone changes its entries and counts the versions, so that clocks do not matter.
//   - Incarnation: a number that a peer draws when it starts. Its log begins anew with it.
//   - Entry: a key with a value, in the version of its last change. A removed one is a tombstone until there are too many of these.
//   - Delta: every entry whose last change is in a range of versions. One from version 0 begins a listing, which has everything but
//     tombstones: what a complete listing lacks has gone.
//   - Ask: what a peer sends to an origin of which it lacks something. Digest: how two peers compare what they hold of all origins.
//
// A change is sent to everybody once. A peer takes deltas without a gap only, in the order in which the origin made them; what is
// missing it asks for, less and less often while there is no answer. Lost messages that nothing follows are found by digests, which
// each peer exchanges with a random one from time to time.
//
//	first heard of ──► listing ──► complete ──(a gap; a digest has a newer version)──► asked ──► complete
//	                      ▲            │
//	                      └────────────┴── tombstones that it needs are forgotten, or a new incarnation
//
// A Log has one owner: nothing of it may be called concurrently. Its users are other cores. They give Step what happens and get back
// what has changed and what to send; how messages look on the wire is theirs, and Marshal does for who has no reason to differ.
//
// What does not belong here: what entries mean, and how messages travel (peer).
package gossip

//go:generate protoc -I ../.. --go_out=../.. --go_opt=paths=source_relative peer/gossip/gossip.proto
