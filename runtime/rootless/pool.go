package rootless

import (
	"context"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	poolSize  = 64                     // sockets at most
	poolIdle  = 2 * time.Minute        // without a Take, before most sockets are closed
	poolKept  = 4                      // sockets that stay after poolIdle
	poolPause = time.Minute            // after a failed refill
	poolWait  = 100 * time.Millisecond // for a refill, which takes about half as long
)

// Pool keeps sockets of a network namespace ready, because creating them takes a child process. It is empty until the first Take, and
// shrinks when it is idle. It is safe for concurrent use.
type Pool struct {
	fill func(ctx context.Context, n int) ([]*os.File, error)
	ctx  context.Context // ends with Close
	end  context.CancelFunc

	mu      sync.Mutex
	free    []*os.File
	filling chan struct{} // closed when the running refill ends; nil if none runs
	failed  time.Time     // when the last refill failed; zero if it succeeded
	idle    *time.Timer
}

// NewPool returns an empty Pool. It calls fill in the background to create n sockets.
func NewPool(fill func(ctx context.Context, n int) ([]*os.File, error)) *Pool {
	p := &Pool{fill: fill}
	p.ctx, p.end = context.WithCancel(context.Background())
	return p
}

// Take returns a socket, or nil if none is ready soon. The caller closes the socket, and ends the connection when the context ends.
func (p *Pool) Take() (*os.File, context.Context) {
	f, filling := p.take()
	if f == nil && filling != nil {
		select {
		case <-filling:
			f, _ = p.take()
		case <-time.After(poolWait):
		}
	}
	return f, p.ctx
}

// take returns a socket if there is one. If a refill is worth waiting for, it also returns a channel that is closed when the refill ends.
func (p *Pool) take() (f *os.File, filling chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil {
		return nil, nil
	}
	if n := len(p.free); n > 0 {
		f, p.free = p.free[n-1], p.free[:n-1]
	}
	if len(p.free) < poolSize/2 && p.filling == nil && time.Since(p.failed) > poolPause {
		p.filling = make(chan struct{})
		go p.refill(poolSize-len(p.free), p.filling)
	}
	if p.idle == nil {
		p.idle = time.AfterFunc(poolIdle, func() { p.shrink(poolKept) })
	} else {
		p.idle.Reset(poolIdle)
	}
	if !p.failed.IsZero() {
		return f, nil // the refill will probably fail again
	}
	return f, p.filling
}

func (p *Pool) refill(n int, done chan struct{}) {
	defer close(done)
	more, err := p.fill(p.ctx, n)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.filling = nil
	p.failed = time.Time{}
	if err != nil {
		p.failed = time.Now()
	}
	if p.ctx.Err() != nil {
		CloseAll(more)
		return
	}
	p.free = append(p.free, more...)
}

// shrink closes free sockets until at most left remain.
func (p *Pool) shrink(left int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	left = min(left, len(p.free))
	CloseAll(p.free[left:])
	p.free = slices.Clone(p.free[:left])
}

// Close closes the free sockets, cancels the context of those that were taken, and waits for a running refill.
func (p *Pool) Close() {
	p.end()
	p.shrink(0)
	p.mu.Lock()
	filling := p.filling
	if p.idle != nil {
		p.idle.Stop()
	}
	p.mu.Unlock()
	if filling != nil {
		<-filling
	}
}
