package enginelist

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/runtime"
)

const (
	// CallTimeout bounds a call whose context has no earlier deadline, so that a hung engine cannot block the caller.
	CallTimeout = 30 * time.Second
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
