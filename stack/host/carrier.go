package host

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
)

// carrier runs the goroutines of Forwards, Proxies and the egress, and stops them when it ends.
type carrier struct {
	limits Limits
	ended  atomic.Bool
	ctx    context.Context // cancelled when the carrier ends
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu sync.Mutex // guards additions to wg; the embedding type may use it too
}

func (c *carrier) init(limits Limits) {
	c.limits = limits.withDefaults()
	c.ctx, c.cancel = context.WithCancel(context.Background())
}

// start runs f in a goroutine; f must return soon after its context ends. If the carrier has ended, start returns false without running f.
func (c *carrier) start(f func(ctx context.Context)) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended.Load() {
		return false
	}
	c.wg.Go(func() { f(c.ctx) })
	return true
}

// task is a goroutine of a carrier that can also be stopped on its own.
type task struct {
	cancel context.CancelFunc
	done   chan struct{}
}

// startTask runs serve as t. If the carrier has ended, it closes socket and returns ErrClosed.
func (c *carrier) startTask(t *task, socket io.Closer, serve func(ctx context.Context)) error {
	ctx, cancel := context.WithCancel(c.ctx)
	t.cancel, t.done = cancel, make(chan struct{})
	if !c.start(func(context.Context) {
		defer close(t.done)
		defer cancel()
		serve(ctx)
	}) {
		cancel()
		socket.Close()
		return ErrClosed
	}
	return nil
}

// Close stops serving, closes the connections and waits for them.
func (t *task) Close() error {
	t.cancel()
	<-t.done
	return nil
}

// end cancels all goroutines and prevents new ones. It reports whether this was the first call.
func (c *carrier) end() bool {
	c.mu.Lock()
	first := !c.ended.Swap(true)
	c.mu.Unlock()
	c.cancel()
	return first
}
