package gossip

import (
	"math/rand/v2"
	"time"

	"weave.example/weave/peer"
)

// Config says whose log it is and what is in it. It is not changed later.
type Config[V any] struct {
	Name        peer.Name
	Incarnation uint64 // as the mesh tells others
	Rand        *rand.Rand

	Size       func(V) int // bytes in a message, roughly
	Equal      func(a, b V) bool
	MaxEntries int // of one origin
	MaxBytes   int // of the same, by Size

	// Linger is how long entries stay whose origin cannot be reached. With 0 they also go when it starts again, otherwise when it
	// has listed its new ones.
	Linger time.Duration
	// HashFactor is part of the sums in digests: each kind of log has had its own.
	HashFactor uint64
}

// Entry is a key with its value as the origin last changed it.
type Entry[K comparable, V any] struct {
	Key     K
	Value   V
	Version uint64
	Removed bool
}

// Input is what has happened; the zero Input lets time pass.
type Input[K comparable, V any] struct {
	Own       []Entry[K, V]        // changes of this peer's entries; versions are given to them
	Reachable map[peer.Name]uint64 // peers and their incarnations, if that has changed
	From      peer.Name            // sent Message
	Message   *Message[K, V]
}

// Effects are what the user does after a Step.
type Effects[K comparable, V any] struct {
	Changes []Change[K, V] // ours too
	Send    []Send[K, V]
}

// Change is an entry that is different now. It has no version if its origin did not say so itself: it is forgotten.
type Change[K comparable, V any] struct {
	Origin peer.Name
	Entry[K, V]
}

// Send passes a message to the log of another peer; the zero Name is everybody that can be reached. It may get lost.
type Send[K comparable, V any] struct {
	To peer.Name
	Message[K, V]
}

// Message has one of its fields.
type Message[K comparable, V any] struct {
	Delta  *Delta[K, V]
	Ask    *Ask
	Digest *Digest
}

// Delta has every entry of the sender whose last change is in the versions (Since, Version].
type Delta[K comparable, V any] struct {
	Incarnation    uint64
	Since, Version uint64
	Head           uint64 // the sender's newest version
	Floor          uint64 // tombstones up to this version are left out
	Entries        []Entry[K, V]
}

// Ask asks the receiver for its entries after a version.
type Ask struct {
	Incarnation uint64
	Since       uint64
	Listing     uint64 // Head of the listing that this goes on with; 0: of none
}

// Digest compares what two peers hold. The first of an exchange has only a sum.
type Digest struct {
	Sum    uint64
	Answer bool // ends the exchange
	Held   []Held
}

// Held is up to which version somebody has everything of an origin.
type Held struct {
	Origin      peer.Name
	Incarnation uint64
	Version     uint64
}

// Counters count messages.
type Counters struct {
	Bad      uint64 // malformed, or more than a peer may have
	Stale    uint64 // of another incarnation, of a peer that cannot be reached, or overtaken by a later one
	Asked    uint64 // by us
	Answered uint64 // asks of others
	Limited  uint64 // asks and digests without an answer, as they came too soon after another
}

// Times.
const (
	digestEvery  = 30 * time.Second
	compareEvery = 5 * time.Second        // the same peer is sent a list of versions
	askAgain     = 500 * time.Millisecond // doubled until askSlow
	askSlow      = 30 * time.Second
	answerEvery  = 250 * time.Millisecond // the same ask of the same peer
	pace         = 50 * time.Millisecond  // between bursts of asks
)

// Sizes.
const (
	burst         = 32       // asks at once: when a network forms, everybody is new to everybody
	deltaBytes    = 48 << 10 // of a delta's entries, roughly
	deltasAtOnce  = 8        // in answer to one ask
	maxTombstones = 4096
)
