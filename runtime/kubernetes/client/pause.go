package client

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"
)

const (
	maxPause    = 600 // seconds: a wrong Retry-After must not stop a node for days
	maxAttempts = 5   // for a request that the server throttles
)

// parseRetryAfter returns the seconds in a Retry-After header (RFC 9110, section 10.2.3), or 0.
func parseRetryAfter(h http.Header) int {
	text := h.Get("Retry-After")
	if seconds, err := strconv.Atoi(text); err == nil {
		return seconds
	}
	until, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	now, err := http.ParseTime(h.Get("Date")) // the server's clock
	if err != nil {
		now = time.Now().Truncate(time.Second)
	}
	return int(until.Sub(now) / time.Second)
}

// retryAfter returns the pause that an error response asks for, or 0.
func retryAfter(err error) time.Duration {
	if s := (*StatusError)(nil); errors.As(err, &s) {
		return time.Duration(min(max(s.Details.RetryAfter, 0), maxPause)) * time.Second
	}
	return 0
}

// beginPause delays later calls of Get and Patch for as long as an error response asks.
func (c *Client) beginPause(why *StatusError) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if until := time.Now().Add(retryAfter(why)); until.After(c.resume) {
		c.refusal, c.resume = why, until
	}
}

// awaitPause waits until the pause is over. If ctx ends first, it returns the error that began the pause.
func (c *Client) awaitPause(ctx context.Context) error {
	c.mu.Lock()
	why, left := c.refusal, time.Until(c.resume)
	c.mu.Unlock()
	if left <= 0 {
		return nil
	}
	select {
	case <-time.After(left):
		return nil
	case <-ctx.Done():
		return why
	}
}
