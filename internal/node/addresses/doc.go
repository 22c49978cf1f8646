// Package allocator allocates addresses on this host.
//
// Allocator owns the ipam.Core, which divides the range with the other hosts. Concurrent requests share one write to the state file, and no
// caller gets an address before that write.
//
// # How an address is found
//
// If this host owns a free address in the subnet, an allocation costs only that write. Otherwise the core asks another owner for space.
// That owner splits its space, saves the result, and sends the new ring entries to the requester and to all other peers.
//
// The ring is a set of intervals, each with an owner and a version. Of two intervals with the same start the higher version wins, so
// copies of the ring merge to the same result in any order. An interval says nothing about addresses beyond its end or the start of the
// next interval. A peer that knows only part of the ring therefore never claims space that it gave away or never had.
//
// Only an owner changes its intervals. Paxos decides the two cases without a living owner: the first ring, and the successor of a dead
// peer. The votes themselves are gossiped, so a lost message does no harm. A removed peer gets one tombstone per incarnation. The successor
// inherits all space of that incarnation, including space that other peers learn of later.
//
// Two networks that started separately have a ring each. When they connect, the hosts of the lower-ranking ring report the addresses that
// they use, fetch the other ring, and adopt it in one write. Package ipam has the rules and the reasons.
//
// The state file may be older than the interfaces, for example after a restore. An address that is found on an interface without a record
// is held for the interface's port until it disappears, or until its container is attached again: see KeepFound and Inherit.
//
// An address is on no interface for a while after it is taken. Callers that will use one therefore take it through Obtain. Whoever takes
// addresses out of use calls Flush before listing the interfaces.
//
// On a node of a Kubernetes cluster, the allocator skips all addresses that the cluster lists for pods: see AvoidPods.
//
// The package does not know what an address is for. It knows a holder only by its owner ID.
package addresses
