package session

import "net/netip"

// Input is an event for Machine.Step: AddPeer, RemovePeer, Datagram, Want, Rekey or Tick.
type Input interface{ input() }

// AddPeer adds a peer, or changes the pre-shared key and suite of a known one. A change applies from the next handshake message; existing
// keypairs stay.
//
// A change of Clear ends our attempt, retires the keypairs of SuiteClear, and allows the next handshake at once. The other keypairs stay,
// because the peer may be about to send with one.
type AddPeer struct {
	Key   PublicKey
	PSK   [32]byte // zero means none, as in WireGuard
	Suite Suite    // used when we are the initiator
	Clear bool     // the peer may choose SuiteClear
	// Newest is the timestamp of an initiation that another Machine with our key has accepted. Initiations up to it are replays.
	Newest Timestamp
}

// Timestamp is the TAI64N label in an initiation. Later ones compare greater as bytes.
type Timestamp = [12]byte

// RemovePeer forgets a peer, zeroes its keys and retires their indexes.
type RemovePeer struct{ Key PublicKey }

// Datagram is a received message of type 1, 2 or 3. Step neither retains nor modifies Bytes.
type Datagram struct {
	From      netip.AddrPort
	Bytes     []byte
	UnderLoad bool // handshake messages are queueing up: require a cookie before public-key work
}

// Want requests a handshake, typically because data is waiting and Keys.Sending is nil. It has no effect while one is in progress.
type Want struct{ Key PublicKey }

// Rekey starts a new handshake at once, because the driver has found that the peer lacks our current keypair. Unlike Want, it does not wait
// for Limits.RekeyTimeout, so the driver must limit its rate.
type Rekey struct{ Key PublicKey }

// Tick advances time. Every other input does too, so a Tick is needed only when Deadline is reached.
type Tick struct{}

func (AddPeer) input()    {}
func (RemovePeer) input() {}
func (Datagram) input()   {}
func (Want) input()       {}
func (Rekey) input()      {}
func (Tick) input()       {}

// Effects are the results of a Step. The driver performs Install, Send, Keepalive and Retire in this order; the other fields are
// informational.
type Effects struct {
	Install   []Install
	Send      []Send
	Keepalive []PublicKey // send an empty plaintext sealed with Keys.Sending, unless data is about to be sent
	Retire    []Retire
	Failed    []PublicKey // handshakes abandoned after Limits.RekeyAttemptTime; waiting data can be dropped
	Dropped   []Drop
}

// Send is a handshake message to send. The driver owns Bytes.
type Send struct {
	Peer  PublicKey      // zero for a cookie reply
	To    netip.AddrPort // zero: use the peer's current path
	Bytes []byte
}

// Install announces a new keypair, which opens the data messages with its LocalIndex. The peer's Keys already contain it.
type Install struct {
	Peer    PublicKey
	Keypair *Keypair
	Newest  Timestamp // of the peer's latest initiation
}

// Retire announces that the keypair with this receiver index is zeroed and opens no more messages.
type Retire struct {
	Peer  PublicKey
	Index uint32
}

// Drop reports a rejected input.
type Drop struct {
	Reason DropReason
}

// DropReason says why an input was rejected. Drivers count them.
type DropReason uint8

// The reasons for rejecting an input.
const (
	DropMalformed    DropReason = iota // not a message of type 1 to 3
	DropSuite                          // an unknown or unsupported suite, or not the one of our initiation
	DropMAC1                           // the sender does not know our public key
	DropCookie                         // under load and without a cookie; a cookie reply was sent
	DropRateLimited                    // under load and with a cookie, but too frequent
	DropForged                         // does not decrypt: wrong pre-shared key, corruption or attack
	DropUnknownPeer                    // an initiation from, or a Want for, a key that is not configured
	DropReplay                         // an initiation not newer than the last one of its sender
	DropFlood                          // an initiation too soon after the last one of its sender
	DropUnknownIndex                   // a response or cookie for an unknown or finished handshake
	DropBadPeer                        // AddPeer with our own or an invalid public key
	DropNoRandom                       // the source of randomness failed
	dropReasons
)

// String returns the reason as part of a counter's name.
func (r DropReason) String() string {
	names := [dropReasons]string{
		"malformed", "suite", "mac1", "cookie", "rate_limited", "forged", "unknown_peer", "replay", "flood",
		"unknown_index", "bad_peer", "no_random",
	}
	if r < dropReasons {
		return names[r]
	}
	return "unknown"
}

func (e *Effects) drop(reason DropReason) {
	e.Dropped = append(e.Dropped, Drop{Reason: reason})
}
