package gossip

import (
	"math/rand/v2"
	"time"

	"weave.example/weave/peer"
)

// Config configures a Log. It must not be changed after New.
type Config[V any] struct {
	Name        peer.Name
	Incarnation uint64 // as published by the mesh
	Rand        *rand.Rand

	Size       func(V) int // approximate size of a value in a message, in bytes
	Equal      func(a, b V) bool
	MaxEntries int // per origin
	MaxBytes   int // per origin, measured by Size

	// Linger is how long the entries of an unreachable origin are kept. If it is 0, an origin's entries are also dropped when it restarts;
	// otherwise they stay until it has listed its new ones.
	Linger time.Duration
	// Hold keeps this peer's log from other peers until Input.Release, so that they do not take a part of it for the whole.
	Hold bool
	// Hurry repeats the first ask to an origin as soon as that origin asks too. Of two peers that meet, one sees the other first, and
	// its ask is dropped as stale.
	Hurry bool
	// HashFactor enters the checksums in digests. Each kind of log keeps its own value for compatibility.
	HashFactor uint64
}

// Entry is a key and its value as of the origin's last change.
type Entry[K comparable, V any] struct {
	Key     K
	Value   V
	Version uint64
	Removed bool
}

// Input is an event for Step. The zero Input only advances time.
type Input[K comparable, V any] struct {
	Own       []Entry[K, V]        // changes to this peer's entries; Step assigns the versions
	Reachable map[peer.Name]uint64 // all reachable peers with their incarnations; nil if unchanged
	Kept      map[peer.Name]bool   // the origins whose entries outlast Config.Linger; nil if unchanged
	Gone      []peer.Name          // the origins whose entries end now, unless they are reachable
	Release   bool                 // ends Config.Hold
	Confirm   []peer.Name          // the peers to ask for a receipt, once
	From      peer.Name            // the sender of Message
	Message   *Message[K, V]
}

// Effects are the results of a Step.
type Effects[K comparable, V any] struct {
	Changes   []Change[K, V] // including changes to this peer's entries
	Send      []Send[K, V]
	Confirmed []Confirmation
}

// Confirmation says that a peer holds this peer's log up to a version. This peer holds all changes that the other had made by then.
type Confirmation struct {
	By      peer.Name
	Version uint64
}

// Change is an entry that has changed. A removal has version 0 if the entry was dropped locally rather than removed by its origin.
type Change[K comparable, V any] struct {
	Origin peer.Name
	Entry[K, V]
}

// Send is a message for another peer's log, or for all reachable peers if To is zero. It may be lost.
type Send[K comparable, V any] struct {
	To peer.Name
	Message[K, V]
}

// Message has exactly one field set.
type Message[K comparable, V any] struct {
	Delta   *Delta[K, V]
	Ask     *Ask
	Digest  *Digest
	Receipt *Receipt
	Gone    peer.Name // a peer that leaves for good; a Log ignores it, the embedding core may not
}

// Delta holds every entry of the sender whose last change is in the versions (Since, Version].
type Delta[K comparable, V any] struct {
	Incarnation    uint64
	Since, Version uint64
	Head           uint64 // the sender's newest version
	Floor          uint64 // tombstones up to this version are omitted
	Entries        []Entry[K, V]
}

// Ask requests the receiver's entries after a version.
type Ask struct {
	Incarnation uint64
	Since       uint64
	Listing     uint64 // Head of the listing that this request continues; 0 if none
}

// Digest compares the versions that two peers hold. The first digest of an exchange has only Sum.
type Digest struct {
	Sum    uint64
	Answer bool // ends the exchange
	Held   []Held
}

// Receipt has the versions that its sender holds of its own log and of the receiver's.
type Receipt struct {
	Sender, Receiver Held
	Answer           bool // ends the exchange
}

// Held is the version up to which a peer has all changes of an origin.
type Held struct {
	Origin      peer.Name
	Incarnation uint64
	Version     uint64
}

// Counters count messages.
type Counters struct {
	Bad      uint64 // malformed, or beyond an origin's limits
	Stale    uint64 // from another incarnation or an unreachable peer, or superseded
	Asked    uint64 // asks sent
	Answered uint64 // asks answered
	Limited  uint64 // asks and digests left unanswered by the rate limit
}

// Intervals.
const (
	digestEvery  = 30 * time.Second
	compareEvery = 5 * time.Second        // minimum between two version lists to the same peer
	askAgain     = 500 * time.Millisecond // doubles up to askSlow
	askSlow      = 30 * time.Second
	answerEvery  = 250 * time.Millisecond // minimum between answers to a repeated ask
	pace         = 50 * time.Millisecond  // between bursts of asks
)

// Sizes.
const (
	burst         = 32       // asks sent at once; while a network forms, every origin is new
	deltaBytes    = 48 << 10 // approximate size limit of a delta's entries
	deltasAtOnce  = 8        // in answer to one ask
	maxTombstones = 4096
)
