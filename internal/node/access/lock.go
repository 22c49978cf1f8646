package access

import (
	"context"
	"errors"
	"net/netip"
	"sync"

	"weave.example/weave/internal/node/attach"
)

var errInterrupted = errors.New("interrupted by an urgent change")

// locked makes a change under the lock, and publishes its result.
func (e *Exposure) locked(ctx context.Context, change func() error) error {
	if err := e.lock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer e.lock.Release(1)
	defer e.publish()
	return change()
}

// patiently is locked for a change whose sources are yielding. The change begins again after the urgent ones.
func (e *Exposure) patiently(ctx context.Context, change func() error) error {
	for {
		if err := e.locked(ctx, change); !errors.Is(err, errInterrupted) {
			return err
		}
	}
}

// urgently is locked for a change that removes or replaces addresses or names. It must not wait for a request that lacks an address,
// because a joining host gets none before such changes.
func (e *Exposure) urgently(ctx context.Context, change func() error) error {
	u := &e.urgent
	u.update(func() { u.count++ })
	defer u.update(func() { u.count-- })
	return e.locked(ctx, change)
}

// urgency counts the urgent changes. While there are some, it interrupts the yielding source.
type urgency struct {
	mu        sync.Mutex
	count     int
	interrupt context.CancelCauseFunc // nil unless the holder of the lock waits
}

func (u *urgency) update(edit func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	edit()
	if u.count > 0 && u.interrupt != nil {
		u.interrupt(errInterrupted)
	}
}

// yielding is a source that fails with errInterrupted if an urgent change needs the lock.
type yielding struct {
	attach.Source
	to *urgency
}

// Take implements attach.Source.
func (y yielding) Take(ctx context.Context) ([]netip.Prefix, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	y.to.update(func() { y.to.interrupt = cancel })
	defer y.to.update(func() { y.to.interrupt = nil })
	got, err := y.Source.Take(ctx)
	if err != nil && context.Cause(ctx) == errInterrupted {
		return nil, errInterrupted
	}
	return got, err
}
