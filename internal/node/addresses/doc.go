// Package addresses knows the networks, and allocates their addresses. It knows a holder only by its owner ID.
//
//   - Allocator owns the ipam.Core, which divides the range with the other hosts. Concurrent requests share one write to the state file,
//     and no caller gets an address before that write.
//   - Catalogue owns the networks.Core, which replicates the networks.
//   - Subnets allocates the addresses of networks' subnets, each to one holder across all hosts.
//   - Inspector keeps the allocator from giving out an address that is on one of this host's interfaces.
//   - Package members knows who has which address on all hosts.
//
// All methods but Run and the subscriptions are safe for concurrent use. Catalogue.List and Get never block.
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
// is held for the interface's port until it disappears, or until its container is attached again: see KeepFound and Inherit. Other programs
// may add addresses too. So the Inspector claims the addresses of all ports at the start, and compares the kernel's addresses with the
// records before each allocation.
//
// An address is on no interface for a while after it is taken. Callers that will use one therefore take it through Obtain. Whoever takes
// addresses out of use calls Flush before listing the interfaces.
//
// On a node of a Kubernetes cluster, the allocator skips all addresses that the cluster lists for pods: see AvoidPods.
//
// # Networks
//
// A new network is saved before it is announced. If it cannot be saved, it is removed again. The host's local subnets come from several
// sources, see SetLocals. AnnounceRoutes is one of them. The host's occupants also have several sources, see AddOccupants. Occupy admits a
// new one. The drivers create the networks in their engines, and use Watch.
//
// # Addresses in networks
//
//   - A ticket is an address of the allocator's range that stands for an address of a subnet outside that range. Its owner is the only
//     judge of that address: see package ipam.
//   - A holder is the owner ID under which the allocator records such an address. It is random, because an engine may request addresses
//     before it names the container.
//   - A pin lasts from before the allocator is asked until a port has the address.
//
// A release names only the address, and may come late or twice. An address is therefore freed only if no port has it and it is not pinned.
// Revoke overrides the pin of an offer, so that Accept asks for that address anew.
// Releases are lost while no daemon runs, so the next daemon calls FreeUnused.
//
// A host acquires tickets before it needs them, so that it can start containers alone: see Stock. A container that starts again claims its
// earlier address like any free one: see TakeAgain.
package addresses
