package enginelist

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/runtime"
)

const (
	// callTimeout bounds a call whose context has no earlier deadline, so that a hung engine cannot block the caller.
	callTimeout = 30 * time.Second
	// DialTimeout bounds connecting to an engine.
	DialTimeout = 10 * time.Second
	// Parallel is the number of containers that List inspects at once.
	Parallel = 8
	// ShortID is the length of the ID prefix that engines display and use as an alias.
	ShortID = 12
)

// NewTransport returns an HTTP transport that keeps enough idle connections for List.
func NewTransport() *http.Transport {
	return &http.Transport{
		DialContext: (&net.Dialer{Timeout: DialTimeout}).DialContext, TLSHandshakeTimeout: DialTimeout,
		MaxIdleConns: Parallel, MaxIdleConnsPerHost: Parallel, IdleConnTimeout: 30 * time.Second,
	}
}

// ParseEndpoint returns the arguments of net.Dial for unix:///path or tcp://host:port.
func ParseEndpoint(endpoint string) (network, addr string, err error) {
	u, err := url.Parse(endpoint)
	switch {
	case err != nil:
		return "", "", fmt.Errorf("endpoint %q: %w", endpoint, err)
	case u.Scheme == "unix" && u.Host == "" && len(u.Path) > 1:
		return u.Scheme, u.Path, nil
	case u.Scheme == "tcp" && u.Port() != "":
		return u.Scheme, u.Host, nil
	}
	return "", "", fmt.Errorf("endpoint %q: give unix:///path/of/the.sock or tcp://host:port", endpoint)
}

// Call runs the operation op with a timeout. It prefixes errors other than runtime.ErrNoContainer with the engine and op.
func Call(ctx context.Context, engine, endpoint, op string, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := do(ctx)
	switch {
	case err == nil, errors.Is(err, runtime.ErrNoContainer):
		return err
	case ctx.Err() != nil:
		return fmt.Errorf("%s: %s: %s does not answer: %w", engine, op, endpoint, context.Cause(ctx))
	}
	return fmt.Errorf("%s: %s: %w", engine, op, err)
}

// A Source provides an engine's raw events.
type Source[T any] struct {
	// Subscribe returns once the engine has accepted the request for events. The stream must close Ended when ctx ends.
	Subscribe func(ctx context.Context) (runtime.Stream[T], error)
	Event     func(T) (runtime.Event, bool) // see runtime.Relay
	Timeout   error                         // returned if Subscribe takes too long
}

// Watch implements runtime.Engine.Watch.
func (from Source[T]) Watch(parent context.Context, engine string, out chan<- runtime.Event) error {
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	timer := time.AfterFunc(callTimeout, func() { cancel(from.Timeout) })
	s, err := from.Subscribe(ctx)
	timer.Stop()
	if err == nil {
		err = runtime.Relay(ctx, s, from.Event, out)
		cancel(nil)
		for range s.Ended { // wait for the stream's goroutine
		}
	} else if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if parent.Err() != nil {
		return nil
	}
	return fmt.Errorf("%s: watch: %w", engine, err)
}

var refPattern = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]*$`)

// CheckRef returns NotFound unless ref can be a container's name or ID. Any other text could select another path of the API.
func CheckRef(engine, ref string) error {
	if !refPattern.MatchString(ref) {
		return NotFound(engine, ref)
	}
	return nil
}

// NotFound returns runtime.ErrNoContainer for a reference that matches no container.
func NotFound(engine, ref string) error {
	return fmt.Errorf("%s: %q: %w", engine, ref, runtime.ErrNoContainer)
}

// Ambiguous returns runtime.ErrNoContainer for a prefix of several IDs.
func Ambiguous(engine, ref string) error {
	return fmt.Errorf("%s: %q begins more than one id: %w", engine, ref, runtime.ErrNoContainer)
}

// IsUserAlias reports whether an alias of c was set by the user. Engines add the container's name and short ID by themselves.
func IsUserAlias(c runtime.Container, alias string) bool {
	return alias != c.Name && (len(alias) != ShortID || !strings.HasPrefix(c.ID, alias))
}

// Running inspects the containers in ids, at most atOnce at a time, and returns the running ones in the order of ids. It skips
// containers that have been removed (runtime.ErrNoContainer) and stops at the first other error. inspect is called concurrently; all
// calls have ended when Running returns.
func Running(ctx context.Context, ids []string, atOnce int,
	inspect func(ctx context.Context, id string) (runtime.Container, error),
) ([]runtime.Container, error) {
	all := make([]runtime.Container, len(ids))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(atOnce)
	for i, id := range ids {
		group.Go(func() error {
			c, err := inspect(ctx, id)
			if errors.Is(err, runtime.ErrNoContainer) {
				return nil
			}
			all[i] = c
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(c runtime.Container) bool { return !c.Running }), nil
}
