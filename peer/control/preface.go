package control

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"
)

// The range of protocol versions that this package supports.
const (
	ProtocolMin = 1
	ProtocolMax = 1
)

// Each end first sends a preface, in clear text:
//
//	 0                8     9     10      11            16
//	+----------------+-----+-----+-------+-------------+
//	| "weave\0ct"    | min | max | flags | reserved    |
//	+----------------+-----+-----+-------+-------------+
//
// min and max are the range of protocol versions that the sender supports, 1 ≤ min ≤ max. Bit 0 of flags is set if the sender has a
// password. Bit 1 is set by a dialler with an invitation, and in reply by a listener that has open invitations. The other bits and the
// reserved bytes are zero and ignored.
//
// The dialler sends first, so that a port scan learns nothing. Both prefaces are part of the Noise prologue, so altering one in transit
// makes the handshake fail.
const (
	prefaceLen   = 16
	magic        = "weave\x00ct"
	flagPassword = 1 << 0
	flagInvited  = 1 << 1
)

type preface struct {
	min, max uint8
	password bool
	invited  bool
}

// ErrPassword means that the two ends have different passwords.
var ErrPassword = errors.New("password mismatch: this peer and the other were given different passwords")

// ErrInvitation means that the other end does not know the invitation.
var ErrInvitation = errors.New("the invitation is not known there: it has expired, was withdrawn or is another host's; 'weave invite' makes a new one")

// These texts are Weave Net's, including the misspelling.
var (
	ErrPeerHasNoPassword = errors.New("password specified, but peer requested an unencrypted connection")
	ErrPeerHasPassword   = errors.New("no password specificed, but peer requested an encrypted connection")
)

// A ForeignError means that the other end speaks another protocol.
type ForeignError struct {
	Got []byte // the first bytes that it sent, if any
}

func (e *ForeignError) Error() string {
	switch {
	case len(e.Got) == 0:
		return "peer closed the connection without a word: is this a weave port?"
	case isWeaveNet(e.Got):
		return "peer speaks the protocol of Weave Net, which this program cannot join"
	}
	return fmt.Sprintf("not a weave port: it said %q", e.Got)
}

// isWeaveNet reports whether a foreign greeting is that of Weave Net.
func isWeaveNet(got []byte) bool { return len(got) > 5 && string(got[:5]) == magic[:5] }

// greetingTimeout is how long a dialler waits for the rest of a foreign greeting.
const greetingTimeout = time.Second

// readOn completes the greeting that the error quotes, up to the end of its first line or the length of a preface.
func (e *ForeignError) readOn(r io.Reader) {
	if len(e.Got) == 0 || isWeaveNet(e.Got) {
		return
	}
	if conn, ok := r.(interface{ SetReadDeadline(time.Time) error }); ok {
		_ = conn.SetReadDeadline(time.Now().Add(greetingTimeout))
	}
	var next [1]byte
	for len(e.Got) < prefaceLen && !bytes.ContainsRune(e.Got, '\n') {
		if _, err := io.ReadFull(r, next[:]); err != nil {
			break
		}
		e.Got = append(e.Got, next[0])
	}
	if end := bytes.IndexByte(e.Got, '\n'); end >= 0 {
		e.Got = e.Got[:end+1]
	}
}

func (p preface) append(b []byte) []byte {
	var flags byte
	if p.password {
		flags |= flagPassword
	}
	if p.invited {
		flags |= flagInvited
	}
	b = append(b, magic...)
	return append(b, p.min, p.max, flags, 0, 0, 0, 0, 0)
}

// parsePreface parses the sixteen bytes of a preface.
func parsePreface(b []byte) (preface, error) {
	if len(b) != prefaceLen {
		return preface{}, fmt.Errorf("preface of %d bytes", len(b))
	}
	if !couldBeMagic(b) {
		return preface{}, &ForeignError{Got: b}
	}
	p := preface{min: b[8], max: b[9], password: b[10]&flagPassword != 0, invited: b[10]&flagInvited != 0}
	if p.min == 0 || p.min > p.max {
		return preface{}, fmt.Errorf("preface with impossible versions %d..%d", p.min, p.max)
	}
	return p, nil
}

// couldBeMagic reports whether b could be the start of a preface.
func couldBeMagic(b []byte) bool {
	n := min(len(b), len(magic))
	return string(b[:n]) == magic[:n]
}

// readPreface reads one preface. It fails at the first byte that cannot belong to one, so that a server with a different greeting is
// recognised at once.
func readPreface(r io.Reader) ([]byte, error) {
	b := make([]byte, 0, prefaceLen)
	for len(b) < prefaceLen {
		n, err := r.Read(b[len(b):prefaceLen])
		b = b[:len(b)+n]
		switch {
		case !couldBeMagic(b), errors.Is(err, io.EOF) && len(b) < prefaceLen:
			return nil, &ForeignError{Got: b}
		case err != nil && len(b) < prefaceLen:
			return nil, err
		}
	}
	return b, nil
}

// agree checks that two prefaces are compatible and returns the highest common version.
func agree(ours, theirs preface) (uint8, error) {
	version := min(ours.max, theirs.max)
	switch {
	case version < ours.min || version < theirs.min:
		return 0, fmt.Errorf("no common protocol version: this peer speaks %d..%d, the other %d..%d",
			ours.min, ours.max, theirs.min, theirs.max)
	case ours.invited && !theirs.invited:
		return 0, ErrInvitation
	case ours.invited:
		return version, nil
	case ours.password && !theirs.password:
		return 0, ErrPeerHasNoPassword
	case !ours.password && theirs.password:
		return 0, ErrPeerHasPassword
	}
	return version, nil
}
