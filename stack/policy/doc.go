// Package policy decides which policy a network has, and who is in it. It is a pure core: no socket, clock, file or goroutine.
//
// The nouns: the Document is the one policy, a text with a version; it is replaced as a whole, and whichever copies meet, in any
// order, the same one is left: the higher version, then the higher author, then the higher text. An Endpoint is something with
// addresses on one peer, its origin, with the names and labels that a policy may be about.
//
// Endpoints travel as entries of their origin's log (gossip), and the document goes along with its messages to whoever lacks it.
//
// Endpoints of a peer that cannot be reached stay for a while, so that what is established with them is not cut while it starts again.
//
// Core has one owner: nothing of it may be called concurrently. Step takes an Input and returns Effects, to be performed in their
// order; Deadline says when it wants a Tick; Check verifies the invariants.
//
// What does not belong here: what a policy says and who is meant (stack/filter), how messages travel (peer), what is done about it
// (internal/node).
package policy

//go:generate protoc -I ../.. --go_out=../.. --go_opt=paths=source_relative stack/policy/policy.proto
