package lab

import (
	"fmt"
	"time"
)

// pollEvery is the interval between two checks of a condition.
const pollEvery = 20 * time.Millisecond

// Eventually polls check until it returns nil. After limit it gives up and returns the last error.
func Eventually(limit time.Duration, check func() error) error {
	deadline := time.Now().Add(limit)
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		err := check()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("not so within %v: %w", limit, err)
		}
		<-tick.C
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
