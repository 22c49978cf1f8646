package control

import (
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/peer"
	"weave.example/weave/peer/wire"
)

// An Event is one of Up, Message, Down, DialFailed and Refused. For each
// connection there is one Up, then its Messages, then one Down.
type Event interface{ isEvent() }

// Up reports a connection whose handshake is complete.
type Up struct {
	Conn *Conn
}

// Message is a message from the other end. This includes Goodbye, which is followed by Down, and unknown kinds, whose Kind is nil.
// Heartbeats are not reported.
type Message struct {
	Conn    *Conn
	Message *wire.Control // owned by the receiver
}

// Data is a message of a data session that arrived on a connection. It is passed to Config.Data instead of being an Event.
type Data struct {
	Conn    *Conn
	Message []byte // owned by the receiver
}

// Down reports the end of a connection. Err is never nil: it is a *ClosedError after our Close, a *GoodbyeError if the other end closed,
// and otherwise the failure.
type Down struct {
	Conn *Conn
	Err  error
}

// DialFailed reports a failed Dial. The text of Err is meant for users.
type DialFailed struct {
	Target string // as given to Dial
	Err    error
	Cause  peer.Cause
}

// Refused reports an incoming connection from a weave peer whose handshake failed. Connections that speak another protocol are only
// counted.
type Refused struct {
	Remote netip.AddrPort
	Err    error
}

func (Up) isEvent()         {}
func (Message) isEvent()    {}
func (Down) isEvent()       {}
func (DialFailed) isEvent() {}
func (Refused) isEvent()    {}

// A ClosedError reports that we closed a connection.
type ClosedError struct {
	Reason string // as given to Close
}

func (e *ClosedError) Error() string { return e.Reason }

// A GoodbyeError reports that the other end closed a connection.
type GoodbyeError struct {
	Reason string // the other end's text, made printable
}

func (e *GoodbyeError) Error() string {
	if e.Reason == "" {
		return "peer closed the connection"
	}
	return "peer closed the connection: " + e.Reason
}

// DialError collects the errors from all addresses of one target.
type DialError struct {
	Errs []error // one per address tried, in order
}

// Error lists each distinct reason once, on one line.
func (e *DialError) Error() string {
	var texts []string
	for _, err := range e.Errs {
		if t := err.Error(); !slices.Contains(texts, t) {
			texts = append(texts, t)
		}
	}
	return strings.Join(texts, "; ")
}

// Unwrap returns the individual errors.
func (e *DialError) Unwrap() []error { return e.Errs }

// goodbyeError returns the error for the other end's reason, as one short line.
func goodbyeError(reason string) *GoodbyeError {
	const limit = 256
	reason = spelling.Printable(strings.ToValidUTF8(reason, "?"), spelling.NoLimit, spelling.ControlsSpaced)
	if len(reason) > limit {
		reason = spelling.Printable(reason, limit, spelling.ControlsSpaced) + "…"
	}
	return &GoodbyeError{Reason: reason}
}
