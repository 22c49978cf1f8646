package peer

import (
	"net/netip"
	"time"

	"weave.example/weave/peer/wire"
)

// ConnID identifies a control connection. The driver assigns it, and it is unique for the life of the process.
type ConnID uint64

// Input is an event for Mesh.Step. All its concrete types are plain data. The Mesh may retain the messages that it is given, but never
// modifies them.
type Input interface{ input() }

// Tick advances time. Send it when Deadline is reached, or at any other time.
type Tick struct{}

// Connect adds targets, and resets the back-off of those that are already known. With Replace the list becomes exactly Targets. The driver
// should check them with ParseTarget first; a malformed target is ignored with an event. An empty Connect resets the back-off of the
// targets that have failed, unless they refuse the password.
type Connect struct {
	Targets []string
	Replace bool
}

// Forget removes targets, and stops dialling the peers that they led to. Each is spelled as it was given, or is the name or nickname of its
// peer. Open connections stay.
// Mesh.forgetTargets describes when such a peer is dialled again.
type Forget struct{ Targets []string }

// Expel bans the key of a peer from the network. Peer is a name or a nickname.
type Expel struct{ Peer string }

// Remove is like Expel, and all peers also drop the targets that led to the host. It may be this one, just before it deletes its key.
type Remove struct {
	Key      PublicKey
	Name     Name
	Nickname string
}

// Vacated reports that a peer has lost its addresses to another. It is Gone while it is unreachable, but stays a member.
type Vacated struct{ Peer Name }

// Reset reports that a peer, which may be this one, deletes its state. All peers take it for Departed, also those that are away.
type Reset struct{ Peer Name }

// Departed reports that a peer is no longer a member. It has Ended while it is unreachable, but may come back.
type Departed struct{ Peer Name }

// Admit readmits an expelled peer, or a peer that was reinstalled with a new key under its old name.
type Admit struct{ Peer string }

// Resolved reports that the host name of a target now resolves to different addresses. Dial effects resolve names independently.
type Resolved struct {
	Target    string
	Addresses []netip.Addr
}

// Rejoin makes a clone try to replace its original, which must be gone for good. A Mesh that is not a clone ignores it.
type Rejoin struct{}

// Leave closes every connection with a Goodbye. Nothing is dialled afterwards.
type Leave struct{ Reason string }

// DialAnswered reports that a Dial effect has a TCP connection, and is in its handshake. It is a hint that the driver may omit.
type DialAnswered struct{ Address string }

// DialFailed reports that a Dial effect failed in name resolution, TCP or the Noise handshake. Address is that of the Dial; Reason is shown
// to users.
type DialFailed struct {
	Address string
	Reason  string
	Cause   Cause
}

// Cause classifies a failed dial. It is empty if none of the constants applies. Reports show its values.
type Cause string

// The causes.
const (
	CauseUnresolved    Cause = "unresolved"     // the name has no address
	CauseUnanswered    Cause = "unanswered"     // nothing answers at the address
	CauseClosed        Cause = "closed"         // the host answers that nothing listens on the port
	CauseWrongPassword Cause = "wrong-password" // the passwords differ
	CauseTheirPassword Cause = "their-password" // only the other end has a password
	CauseOurPassword   Cause = "our-password"   // only this end has a password
)

// Refused reports whether the cause is a password mismatch. Retrying is futile until a password changes.
func (c Cause) Refused() bool {
	return c == CauseWrongPassword || c == CauseTheirPassword || c == CauseOurPassword
}

// ConnUp reports a control connection whose Noise handshake is done.
type ConnUp struct {
	Conn    ConnID
	Dialled string // the Dial's Address; "" when the other end dialled
	Remote  netip.AddrPort
	Static  [32]byte // the other end's X25519 key, proven by Noise
}

// ConnDown reports that a connection has ended. It may also be sent for a connection that the Mesh closed.
type ConnDown struct {
	Conn   ConnID
	Reason string
}

// Received is a message that arrived on a connection.
type Received struct {
	Conn    ConnID
	Message *wire.Control
}

// PathChanged reports the state of the data session with a peer. It is idempotent: send it on every change and for each answered heartbeat.
// Send it again when a peer appears in View.Neighbours with a new Incarnation, because a restarted peer counts as not established until
// then.
type PathChanged struct {
	Peer    Name
	Up      bool
	RTT     time.Duration  // 0 = not measured
	Overlay string         // "sleeve", "fastdp": shown to users
	MTU     int            // of the overlay, in bytes; 0 = unknown
	Address netip.AddrPort // where the peer is reached; zero if the path has no address
	Stream  bool           // inside the control connection
	Clear   bool           // not encrypted
	Trusted netip.AddrPort // an address in a trusted subnet at which the peer answers; zero if there is none
}

// LocalAddresses replaces the candidate addresses ("ip:port") of our record.
type LocalAddresses struct{ Addresses []string }

// Secrets replaces the sorted password IDs in our record, and empties Config.Shunned. Addresses that refused our previous passwords are redialled at
// once.
type Secrets struct{ IDs []SecretID }

// Entered drops CapNewcomer from our record.
type Entered struct{}

// MTU replaces the MTU in our record: the largest packet that our containers accept, in bytes.
type MTU struct{ MTU uint16 }

// Tunnel replaces the TunnelKey in our record.
type Tunnel struct{ Key TunnelKey }

func (Tick) input()           {}
func (Connect) input()        {}
func (Forget) input()         {}
func (Expel) input()          {}
func (Remove) input()         {}
func (Vacated) input()        {}
func (Reset) input()          {}
func (Departed) input()       {}
func (Admit) input()          {}
func (Resolved) input()       {}
func (Rejoin) input()         {}
func (Leave) input()          {}
func (DialAnswered) input()   {}
func (DialFailed) input()     {}
func (ConnUp) input()         {}
func (ConnDown) input()       {}
func (Received) input()       {}
func (PathChanged) input()    {}
func (LocalAddresses) input() {}
func (Secrets) input()        {}
func (Entered) input()        {}
func (MTU) input()            {}
func (Tunnel) input()         {}

// Effects are the actions that the driver performs after a Step, in field order, so that state is saved before it becomes visible. The Mesh
// does not touch them again. Messages are shared between connections and must not be modified.
type Effects struct {
	Save     []Save
	Publish  *View // nil = unchanged
	Send     []Send
	Dial     []Dial
	Close    []Close
	Received []ReceivedMessage
	Events   []Event
	Ruled    RulingResult // the result of Expel, Remove or Admit
}

// RulingResult is the result of an Expel, Remove or Admit input.
type RulingResult struct {
	Peer  Name
	Fault string // why nothing was done; "" on success
}

// Save stores Value under Key; a nil Value deletes the key. See Saved.Restore.
type Save struct {
	Key   string
	Value []byte
}

// Send queues a message on a connection. Messages on one connection keep their order.
type Send struct {
	Conn    ConnID
	Message *wire.Control
}

// Dial requests a connection to Address, "host:port". A host name is resolved again for each Dial. The driver answers with exactly one
// ConnUp or DialFailed.
type Dial struct{ Address string }

// Close closes a connection after flushing the messages sent on it.
type Close struct {
	Conn   ConnID
	Reason string
}

// Level is the severity of an Event.
type Level uint8

// Levels of events.
const (
	LevelDebug Level = iota
	LevelInfo
	LevelWarn
)

// Event is a log entry.
type Event struct {
	Level Level
	Text  string
	Attrs []Attr
}

// Attr is one key and value of an Event.
type Attr struct{ Key, Value string }

// Counters count events for diagnosis. They never decrease.
type Counters struct {
	BadMessages   uint64 // of an unknown kind, or out of sequence
	BadRecords    uint64 // malformed
	BadSignatures uint64
	BadKeys       uint64
	KeyConflicts  uint64 // names seen with a key other than the pinned one
	Expelled      uint64 // records and connections of expelled peers
	TooMany       uint64 // records and lists beyond a limit
	Refused       uint64 // connections closed because of their Hello
	Terminations  uint64 // joined connections with lasting peers that ended
	UnknownKinds  uint64 // messages of a newer protocol
	Throttled     uint64 // messages and records dropped by a rate limit
	LinksOmitted  uint64 // versions of our record that lacked room for all links
	Verified      uint64 // signatures checked
	RecordsNew    uint64
	MessagesStale uint64 // from an unknown peer or incarnation
	MessagesLost  uint64 // for a peer that no connection leads to
}
