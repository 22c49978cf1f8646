package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/util/peercred"
	"weave.example/weave/internal/util/proc"
)

// ErrStalled means that a daemon exists but answers no request.
var ErrStalled = errors.New("weave's daemon does not answer")

const (
	// lookAfter is the interval at which a waiting call checks on the daemon. Some requests rightly take minutes.
	lookAfter = 3 * time.Second
	// silenceLimit is how long a daemon that is not stopped may take for the simplest request. It may be starting, or short of processor time.
	silenceLimit = 30 * time.Second
)

// roundTrip sends a request and waits for the header of the response. It fails with ErrStalled if the daemon stalls meanwhile.
func (c *Client) roundTrip(req *http.Request) (*http.Response, error) {
	var pid atomic.Int32
	ctx, fail := context.WithCancelCause(req.Context())
	waiting, done := context.WithCancel(ctx)
	defer done()
	defer time.AfterFunc(c.lookAfter, func() {
		if err := c.watch(waiting, &pid); waiting.Err() == nil {
			fail(err)
		}
	}).Stop()
	resp, err := c.http.Do(req.WithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(got httptrace.GotConnInfo) { pid.Store(listenerOf(got.Conn)) },
	})))
	if err == nil {
		resp.Body = cancelBody{resp.Body, fail}
		return resp, nil
	}
	if fail(nil); errors.Is(context.Cause(ctx), ErrStalled) {
		err = context.Cause(ctx)
	}
	return nil, err
}

// cancelBody ends the context of a request when its response is closed.
type cancelBody struct {
	io.ReadCloser
	cancel context.CancelCauseFunc
}

func (b cancelBody) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}

// watch returns when the daemon has stalled or ctx ends.
func (c *Client) watch(ctx context.Context, pid *atomic.Int32) error {
	const later = "It may still carry out this command."
	tick := time.NewTicker(c.lookAfter)
	defer tick.Stop()
	for ctx.Err() == nil {
		if p := pid.Load(); isStopped(p) {
			return fmt.Errorf("%w: its process is stopped. %s\nContinue it with 'kill -CONT %d', or end it with 'weave stop'", ErrStalled, later, p)
		}
		if c.silent(ctx) {
			return fmt.Errorf("%w for %v: it is frozen, or lacks processor time, memory or its disk. %s\nSee 'weave log', or end it with 'weave stop'",
				ErrStalled, c.silenceLimit, later)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// silent reports whether the daemon leaves a request for its version unanswered.
func (c *Client) silent(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, c.silenceLimit)
	defer cancel()
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://weave/version", nil) // the URL is valid
	resp, err := c.http.Do(req)
	if err == nil {
		_ = resp.Body.Close()
	}
	return errors.Is(err, context.DeadlineExceeded)
}

// listenerOf returns the ID of the process at the other end of a unix socket, or 0 if it is unknown.
func listenerOf(conn net.Conn) (pid int32) {
	if peer, err := peercred.Of(conn); err == nil {
		return peer.Pid
	}
	return 0
}

// isStopped reports whether a signal has stopped a process.
func isStopped(pid int32) bool { return proc.Of(int(pid)).Stat().State == "T" }
