package lab

import (
	"fmt"
	"time"
)

// Bounds of the pause between two checks of a condition.
const (
	pollEvery   = 20 * time.Millisecond
	slowestPoll = 200 * time.Millisecond
	longestRest = time.Second
)

// rest returns the least pause after a check. Most checks start a process, and on a busy machine they would take the processors from
// what they wait for.
func rest(began time.Time) time.Duration {
	return min(max(4*time.Since(began), pollEvery), longestRest)
}

// Eventually polls check until it returns nil. After limit it gives up and returns the last error. The pause between checks grows with the
// time already spent.
func Eventually(limit time.Duration, check func() error) error {
	began := time.Now()
	for {
		at := time.Now()
		err := check()
		if err == nil {
			return nil
		}
		spent := time.Since(began)
		if spent > limit {
			return fmt.Errorf("not so within %v: %w", limit, err)
		}
		<-time.After(max(min(spent/4, slowestPoll), rest(at)))
	}
}

// Steadily polls check for the whole span and returns the first error. Use it to assert that something does not happen.
func Steadily(span time.Duration, check func() error) error {
	deadline := time.Now().Add(span)
	for at := time.Now(); at.Before(deadline); at = time.Now() {
		if err := check(); err != nil {
			return err
		}
		<-time.After(rest(at))
	}
	return nil
}
