package lab

import (
	"fmt"
	"time"
)

// Bounds of the interval between two checks of a condition.
const (
	pollEvery   = 20 * time.Millisecond
	slowestPoll = 200 * time.Millisecond
)

// Eventually polls check until it returns nil. After limit it gives up and returns the last error. Most checks start a process, so
// the pause between them grows with the time already spent.
func Eventually(limit time.Duration, check func() error) error {
	began := time.Now()
	for {
		err := check()
		if err == nil {
			return nil
		}
		spent := time.Since(began)
		if spent > limit {
			return fmt.Errorf("not so within %v: %w", limit, err)
		}
		<-time.After(min(max(spent/4, pollEvery), slowestPoll))
	}
}

// Steadily polls check for the whole span and returns the first error. Use it to assert that something does not happen.
func Steadily(span time.Duration, check func() error) error {
	deadline := time.Now().Add(span)
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for time.Now().Before(deadline) {
		if err := check(); err != nil {
			return err
		}
		<-tick.C
	}
	return nil
}
