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
// ways.go has all ways in for containers, and says what each passes to the sequence. Package expose does the same for the host. The Releaser is
// the way out. The Roster tells the policy what is attached.
//
// All methods but the subscriptions are safe for concurrent use. Callers serialize the changes to one container with inventory.Records.Hold.
// A caller that cannot wait for that uses Ways.HoldWiring. One that lists the interfaces to take addresses out of use calls
// addresses.Allocator.Flush, or it would miss those between steps 2 and 4.
package attach
