// Package allocator gives out addresses on this host.
//
// Loop owns ipam.Core, which shares the range with the other hosts. What several callers want at the same time is made durable by one
// write to the state file, and nobody hears of an address before.
//
// # How an address is found
//
// attach without an address asks the loop that owns ipam.Core. If this host owns a free address in the subnet, the answer is a
// write to the state file away, which all callers of that moment share. If not, the core asks another owner by message; that one
// splits its part, saves, and answers with the new entries of the ring, which go to everybody else as well. The ring is a set of
// intervals, each with an owner and a version; of two with the same start the higher version counts, so any two copies merge to the
// same, in any order. An interval says nothing beyond its end and the start of the next: whoever knows only a part of the ring
// takes nothing for its own that it has given away or never had. Only the owner writes about what it owns. What nobody owns yet
// (the first ring) or whose owner is dead (its successor) is decided by Paxos; the votes themselves are gossiped, so there are no
// messages to lose. A removed peer is a tombstone per incarnation, and all that this incarnation owned is its successor's, including what others hear
// of late.
//
// Two networks that began apart have a ring each. When they meet, the ring whose genesis ranks lower gives way: each of its hosts
// tells what its containers use, fetches the other ring, and makes it its own in one write. No owner gives anything out until the
// peers in sight have told what they use, and what they use becomes theirs in the ring. ipam/doc.go has the rules and the reasons.
//
// On a node of a Kubernetes cluster, the allocator skips all addresses that the cluster lists for pods: see AvoidPods.
//
// What does not belong here: what an address is for. Holders are idents.
package allocator
