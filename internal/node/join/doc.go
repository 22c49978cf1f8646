// Package join lets hosts enter and leave the network. Entry, Return and Hosts are safe for concurrent use.
//
// # Entering
//
// A host with a past takes the network's state, and nothing that worked there changes.
//
// The cores merge their state as equals, which is right after a partition. A newcomer therefore gives way before they meet:
//
//  1. Look reads the network's state with blank cores, over a cluster.Link. It sends nothing of this host, and needs nothing new of the others.
//  2. Package compare finds the conflicts. With an invitation, Check refuses here if containers have some. The host is not connected yet.
//  3. The host connects behind its cluster.Door, and looks again. Each core takes the network's state through its input Yield, and containers
//     that conflict lose their interfaces. A request that has an address and no interface yet is compared once it has both, or takes its
//     addresses anew.
//  4. The door opens. Containers that only need another address get one.
//
// A host is a newcomer if it uses an invitation, or if it never had a peer. Without an invitation it skips steps 1 and 2, and it merges
// as an equal with a host that never had a peer either, or with hosts that have no state.
//
// The network's policy always replaces the newcomer's. If that may open running containers, Check refuses. Without an invitation the
// door stays closed instead.
//
// A new kind of replicated state needs a channel in Look, a rule in package compare and a step in Entry.yield.
//
// An ephemeral host that comes back is no newcomer, but others may have its addresses. Return asks their judges while the cluster.Gate is
// closed, and withdraws the interfaces whose addresses are revoked. departure.go takes such a host out of the network when it shuts down.
//
// # Commands on all hosts
//
// Hosts lists them, removes one, and rotates their password. It keeps no state.
//
// A dead host is known by its share of the address range, and by the contacts of those who have met it. A host that joined later asks its
// neighbours for theirs, so every command works on any host.
//
// A rotation has two steps. All hosts accept the new password, and only then all retire the others. It can stop at any point without cutting
// a host off, and the next rotation retires what it has left. The first step waits for the hosts that were just granted the old password.
package join
