package addresses

import (
	"context"
	"maps"
	"slices"
	"sync"
)

// transit tracks the callers of Obtain that have addresses and do not use them yet.
type transit struct {
	mu      sync.Mutex
	flushes int
	callers map[chan struct{}]bool // each channel is closed when its caller is done
}

// Obtain calls take, which gets addresses. The caller must call done once an interface or a client has them, or none will. If Flush
// was called during take, Obtain calls free and begins again. After an error the caller must free what take has left.
// On a nil Allocator, Obtain only calls take.
func (l *Allocator) Obtain(ctx context.Context, take, free func(context.Context) error) (done func(), err error) {
	if l == nil {
		return func() {}, take(ctx)
	}
	for {
		flushes := l.transit.count()
		if err := take(ctx); err != nil {
			return nil, err
		}
		if done := l.transit.enter(flushes); done != nil {
			return done, nil
		}
		if err := free(ctx); err != nil {
			return nil, err
		}
	}
}

// Flush returns once each address that Obtain has taken so far is in use, or never will be. It does not wait for a caller that
// still lacks an address.
func (l *Allocator) Flush(ctx context.Context) error {
	for _, done := range l.transit.flush() {
		select {
		case <-done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

func (t *transit) count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.flushes
}

func (t *transit) flush() []chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.flushes++
	return slices.Collect(maps.Keys(t.callers))
}

// enter adds a caller that has begun after some flushes. It returns nil if there has been another since.
func (t *transit) enter(flushes int) (done func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.flushes != flushes {
		return nil
	}
	if t.callers == nil {
		t.callers = map[chan struct{}]bool{}
	}
	caller := make(chan struct{})
	t.callers[caller] = true
	return sync.OnceFunc(func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.callers, caller)
		close(caller)
	})
}
