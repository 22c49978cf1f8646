// Package attach puts containers, namespaces and the host on networks, and takes them off again. It names no engine.
//
// There is one Sequence, with one undo (sequence.go):
//
//	Prepare  1. claim the service   a copy of another host's single service is refused
//	         2. take addresses      from a Source
//	         3. admit to the policy nothing else does; a policy that this host cannot enforce refuses
//	Commit   4. record and wire     from here on frames flow, soon also from the addresses in its label
//	         5. register names
//
// A failure undoes the earlier steps in reverse. Each step removes only what it has added, so the sequence may be repeated for a running
// container, as it is after each start of the daemon.
//
// ways.go has all ways in for containers, and says what each passes to the sequence. Package access does the same for the host. The
// Releaser is the way out. The Finder finds the container or namespace that a user's word or an engine means. It collects the candidates
// from the engines, the records, the namespaces and the registered names, and package directory chooses.
//
// All methods but the subscriptions are safe for concurrent use. Callers serialize the changes to one container with inventory.Records.Hold.
// A caller that cannot wait for that uses Ways.HoldWiring. One that lists the interfaces to take addresses out of use calls
// addresses.Allocator.Flush, or it would miss those between steps 2 and 4.
//
// # Withdrawals
//
// Withdrawals takes interfaces from running containers, and reports that until they have one again. That happens when this host joins a
// network in which their addresses are taken, when it leaves its network, and at a reset. remedy.go tells the user what to do. The
// interfaces of a network that gets another segment move there instead, and are withdrawn only if that fails.
//
// # Further addresses
//
// The Granter lets containers use the addresses in their label weave.allow-addresses, and reports those that use others.
//
//   - An entry is one address or subnet of the label. An endpoint has the entries of all containers in its namespace.
//   - A zone is a subnet that weave has a use for, such as a network's.
//   - A grant is what a port may use of its entries: all but the zones that an entry covers, those of other networks, and the addresses
//     that weave has given to a member. It is computed again after each change, so a member's address always wins over a label.
//   - A reservation keeps an entry from being allocated. It lasts as long as the record of the namespace's owner, and so while that is stopped.
//
// A grant is in force in the policy before the guard lets it pass, and leaves the guard first. It is saved with its port, and travels to
// other hosts in the policy's endpoint.
//
// Reservations do not travel that way, because an endpoint ends with its interface and soon after its host. Two hosts exchange their lists
// by a call after each change and when they meet, unless both are empty. Each saves the other's until that host is removed.
package attach
