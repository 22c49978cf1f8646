// Package dns keeps the network's catalogue of names and resolves queries against it. It is a pure core: it uses no socket, clock, file
// or goroutine.
//
// # Terms
//
//   - Record: a name, the owner ID of its holder (usually a container ID), an address, and optional services.
//   - Entry: a record with the version of its last change.
//   - Origin: the peer at which a record was registered. When a peer leaves or restarts, its entries are away: they stay for a
//     grace, in case it lists them again, and count as unfit meanwhile. The grace lasts while its host answers on the kernel path.
//   - Wildcard: a record whose name begins with "*.". It answers for the names below the rest that have no record; see Index.Match.
//   - Index: all records, by name and by address.
//
// Each peer's records form a log, which package gossip replicates to all peers. Core validates incoming records and keeps the Index in
// step with the logs. Step takes an Input and returns Effects, which the caller performs in order. Deadline returns the time of the next
// Tick, and Check verifies the invariants.
//
// Core is not safe for concurrent use. Any goroutine may read an Index at any time, and each lookup sees a consistent state.
//
// Other packages handle sockets, caching and upstream servers (dns/server), carry the messages (internal/node, peer) and allocate
// addresses (ipam).
package dns

//go:generate protoc -I .. --go_out=.. --go_opt=paths=source_relative dns/dns.proto
