package api

import "errors"

// Kind says what a caller can do about an error.
type Kind int

// The kinds of errors.
const (
	KindFailed      Kind = iota // the daemon could not do the work; the kind of every error that is no *Error
	KindInvalid                 // the request is wrong, and repeating it is useless
	KindNotFound                // the subject of the request does not exist
	KindConflict                // the present state forbids the request until the user acts
	KindUnavailable             // the request may succeed later
	KindCancelled               // the request was withdrawn while it waited
	KindForbidden               // the caller may not make the request
	KindUnsupported             // the daemon lacks the operation: it is older, or runs without the part
)

// Error is an error of a known kind. Users see its text unchanged.
type Error struct {
	Kind Kind
	Text string
}

func (e *Error) Error() string { return e.Text }

// Invalid returns an error of KindInvalid.
func Invalid(text string) *Error { return &Error{KindInvalid, text} }

// KindOf returns the kind of the first *Error in err's tree, or KindFailed.
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	return KindFailed
}

// TakenError is the error of a claim for an address that is in use, or that its owner has refused. It has KindInvalid.
type TakenError struct {
	Text string
	User string // the owner ID that uses the address; "" if it is unknown
	Name string // a remote user for display, as NAME on HOST; "" for any other
}

func (e *TakenError) Error() string { return e.Text }
func (e *TakenError) Unwrap() error { return Invalid(e.Text) }

// The texts of errors about a part that launch has turned off.
const (
	NoAllocator = `weave was launched with --ipalloc-range "": addresses are not allocated here`
	NoNames     = "weave was launched with --no-dns: names are not served here"
)
