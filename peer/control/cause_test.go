package control

import (
	"net"
	"os"
	"syscall"
	"testing"

	"weave.example/weave/peer"
)

func TestCauseOf(t *testing.T) {
	for err, want := range map[error]peer.Cause{
		&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}:   peer.CauseClosed,
		&net.OpError{Op: "dial", Err: syscall.EHOSTUNREACH}:   peer.CauseUnanswered,
		&net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}: peer.CauseUnanswered,
		&net.OpError{Op: "read", Err: os.ErrDeadlineExceeded}: "",
		ErrPassword: peer.CauseWrongPassword,
	} {
		if got := CauseOf(&DialError{Errs: []error{err}}); got != want {
			t.Errorf("%v: got %q, want %q", err, got, want)
		}
	}
}
