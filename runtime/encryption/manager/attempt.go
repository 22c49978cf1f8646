package manager

import (
	"log/slog"
	"time"

	"weave.example/weave/internal/util/failure"
)

// attempt records failures to set up the encryption for an address.
type attempt struct {
	broken bool      // the last attempt failed
	failed time.Time // time of the last failure
	why    string    // reason for the last failure
	owed   bool      // the kernel has refused it, and has accepted no key for it since
}

// again returns the attempt with which another Raise of the address begins.
func (a attempt) again() attempt {
	a.broken = false
	return a
}

// over reports whether an address that has left can be forgotten. One that is owed waits for the try that follows retryAfter.
func (a attempt) over(now time.Time) bool {
	if a.owed {
		return now.Sub(a.failed) > 2*retryAfter
	}
	return now.Sub(a.failed) > retryAfter
}

// refusal tracks the kernel's errors, so that a change is repeated and shows as a failure meanwhile.
type refusal struct {
	retry time.Time // when the last change is repeated; zero if it succeeded
	err   error     // the failure that lasts, or nil
}

// due reports whether the last change should be repeated.
func (r *refusal) due(now time.Time) bool { return !r.retry.IsZero() && !now.Before(r.retry) }

// result records the result of a change.
func (r *refusal) result(log *slog.Logger, text string, err error, now time.Time) {
	r.retry = time.Time{}
	if err != nil {
		r.retry = now.Add(repeatAfter)
		r.err = err
		failure.Note(log, err, text)
	}
}

// end ends the failure, unless the last change has failed or an address is owed.
func (r *refusal) end(log *slog.Logger, text string, owed bool) {
	if r.err != nil && r.retry.IsZero() && !owed {
		r.err = nil
		failure.Note(log, nil, text)
	}
}

// trouble returns the reason for a failure within the last retryAfter, or "".
func (a attempt) trouble() string {
	if time.Since(a.failed) < retryAfter {
		return a.why
	}
	return ""
}

// record notes whether the kernel has refused the address with err. keyed is set if it was to get a key.
func (a *attempt) record(refused, keyed bool, err error, now time.Time) {
	a.broken = refused
	a.owed = refused || a.owed && !keyed
	if refused {
		a.failed = now
		a.why = "encrypted, and the kernel refuses: " + err.Error()
	}
}
