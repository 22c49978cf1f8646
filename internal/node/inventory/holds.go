package inventory

import (
	"context"
	"sync"
)

// holds is a set of locks, one per container.
type holds struct {
	mu   sync.Mutex
	held map[string]*hold // by container ID
}

// hold is one lock. It is deleted when it has no holder and no waiter.
type hold struct {
	free   chan struct{} // holds a token while the lock is free
	wanted int
}

// Hold locks a container against other changes of its attachment until release is called.
func (hs *holds) Hold(ctx context.Context, id string) (release func(), err error) {
	hs.mu.Lock()
	h := hs.held[id]
	if h == nil {
		h = &hold{free: make(chan struct{}, 1)}
		h.free <- struct{}{}
		hs.held[id] = h
	}
	h.wanted++
	hs.mu.Unlock()
	leave := func() {
		hs.mu.Lock()
		defer hs.mu.Unlock()
		h.wanted--
		if h.wanted == 0 {
			delete(hs.held, id)
		}
	}
	select {
	case <-h.free:
		return func() { h.free <- struct{}{}; leave() }, nil
	case <-ctx.Done():
		leave()
		return nil, ctx.Err()
	}
}
