package console

import (
	"errors"

	"weave.example/weave/runtime/sandbox"
)

// Exit codes that scripts rely on.
const (
	CodeFailed   = 1
	CodeDenied   = 2 // policy test: the connection is denied; trace: the packet does not arrive
	CodeRunning  = 3 // launch: a daemon is running already
	CodeNotFound = 4 // the daemon answered 404
	CodeNoDaemon = 7 // no daemon answers
)

// An ExitError ends the command with an exit code. Its text, if any, goes to stderr.
type ExitError struct {
	Code int
	Text string
}

func (e *ExitError) Error() string { return e.Text }

// Exit returns an error that ends the command with a code. The text, if any, goes to standard error.
func Exit(code int, text string) error { return &ExitError{code, text} }

// ExitWith converts the outcome of running a user's program to an error with its exit code.
func ExitWith(code int, err error) error {
	if failed, ok := errors.AsType[*sandbox.ProgramError](err); ok {
		return &ExitError{failed.Code, "weave: " + failed.Error()}
	}
	if err != nil || code == 0 {
		return err
	}
	return &ExitError{code, ""}
}

// Finish prints the text of err to standard error, and returns the exit code for it.
func (s Streams) Finish(err error) int {
	if err == nil {
		return 0
	}
	code, text := CodeFailed, err.Error()
	if e, ok := errors.AsType[*ExitError](err); ok {
		code, text = e.Code, e.Text
	}
	if text != "" {
		s.Say(text)
	}
	return code
}
