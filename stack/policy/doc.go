// Package policy replicates a network's policy and endpoints between peers. It is a pure core: no socket, clock, file or goroutine.
//
// The Document is the network's single policy, a versioned text that is replaced as a whole. The higher version wins, then the higher
// author, then the higher text, so copies converge in any order. An Endpoint is a container or host on one peer, its origin, with the
// addresses, names and labels that a policy can match, and a Profile for service discovery.
//
// A version is the time of its command, or higher if it must be to exceed the version before it. So the later of two commands wins even if
// neither peer knew of the other's. Clocks may be wrong, so a document also lists what its author knew, and a Core reports the commands
// that were overruled unseen. Users see a document's Number, which counts commands.
//
// A clear does not replace a policy with which it has no common history, as when two networks meet. A peer that sees both reissues the
// policy with a version above the clear's, so that all peers follow. A peer passes a clear on only
// after it has seen the document that it replaces. A peer that joins a network instead drops its own document with Yield.
//
// An audit must not lift a policy that its author has missed. So its version is not its time, but the successor of the version before it,
// and it loses to every command that the document before it loses to. An audit that enforces nothing also counts as a clear.
//
// Endpoints are entries in their origin's log (package gossip). The document is attached to the log's messages for peers that lack it. The
// endpoints of an unreachable peer are kept while it is on the kernel path, and for two minutes in any case. They lose each address
// that another endpoint gets meanwhile.
//
// Core is not safe for concurrent use. Step takes an Input and returns Effects, which must be performed in order. Deadline says when a Tick
// is due, and Check verifies the invariants.
//
// stack/filter interprets the policy, peer transports the messages, and internal/node performs the effects.
package policy

//go:generate protoc -I ../.. --go_out=../.. --go_opt=paths=source_relative stack/policy/policy.proto
