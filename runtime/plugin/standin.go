package plugin

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"time"

	"weave.example/weave/runtime"
)

// yieldPath is the route that tells a stand-in that the driver is back. dockerd never calls it.
const yieldPath = "/weave/yield"

// ErrAbsent is the stand-in's answer to requests that need the driver.
var ErrAbsent = errors.New(TextAbsent + "; start it with 'weave launch --resume'")

// errStalled is a Front's answer to those requests while the driver is stalled.
var errStalled = errors.New(TextAbsent + ": its daemon does not answer; see 'weave status'")

// errInterrupted is the answer to a request without a body. dockerd repeats a call like that after its connection has broken.
var errInterrupted = errors.New(TextAbsent + ", or did not a moment ago; try again")

// TextAbsent begins these errors. Docker stores it, so it must not change.
const TextAbsent = "weave does not run on this host"

// StandIn answers in place of a stopped driver, until ctx ends or the driver returns. It lets dockerd remove containers and networks
// without waiting, and finish a start that the driver has accepted. It refuses all other requests. The driver catches up when it returns.
func StandIn(ctx context.Context, log *slog.Logger, sockets ...net.Listener) error {
	ctx, end := context.WithCancel(ctx)
	defer end()
	s := New(absent{ErrAbsent}, log)
	s.yield = end
	return s.Run(ctx, sockets...)
}

const (
	// yieldTimeout limits the wait for a stand-in to leave a socket. On a busy host that takes seconds.
	yieldTimeout = 5 * time.Second
	yieldPoll    = 5 * time.Millisecond
)

// yields asks the listener at path to leave, and reports whether it has left. Only a stand-in agrees.
func yields(path string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), yieldTimeout)
	defer cancel()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}}}
	// A listener that is ending gives no answer, so only a refusal is final.
	if status, _, _ := (call{method: yieldPath}).ask(ctx, &client); status != 0 && status != http.StatusAccepted {
		return false
	}
	poll := time.NewTicker(yieldPoll)
	defer poll.Stop()
	for Answers(path) {
		select {
		case <-ctx.Done():
			return false
		case <-poll.C:
		}
	}
	return true
}

// absent is the Driver of StandIn. It refuses with err.
type absent struct{ err error }

func (a absent) RequestPool(context.Context, PoolRequest) (Pool, error) { return Pool{}, a.err }
func (absent) ReleasePool(context.Context, string) error                { return nil }
func (a absent) RequestAddress(context.Context, string, netip.Addr) (netip.Prefix, error) {
	return netip.Prefix{}, a.err
}
func (absent) ReleaseAddress(context.Context, string, netip.Addr) error { return nil }
func (a absent) CreateNetwork(context.Context, Network) error           { return a.err }
func (absent) DeleteNetwork(context.Context, string) error              { return nil }
func (a absent) CreateEndpoint(context.Context, Endpoint) (runtime.MAC, error) {
	return runtime.MAC{}, a.err
}
func (absent) DeleteEndpoint(context.Context, string, string) error { return nil }
func (absent) Join(_ context.Context, _, id, _ string) (Joined, error) {
	return joinUnaided(id), nil
}
func (absent) Leave(context.Context, string, string) error { return nil }
