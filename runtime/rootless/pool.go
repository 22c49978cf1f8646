package rootless

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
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

// MakeSockets creates n unconnected TCP sockets. They stay in the caller's network namespace, whichever process holds them. They can bind
// to foreign addresses, and their packets carry mark. They stay open until the process exits.
func MakeSockets(n int, v6 bool, mark uint32) ([]int, error) {
	family, level, transparent := unix.AF_INET, unix.SOL_IP, unix.IP_TRANSPARENT
	if v6 {
		family, level, transparent = unix.AF_INET6, unix.SOL_IPV6, unix.IPV6_TRANSPARENT
	}
	out := make([]int, 0, n)
	for range n {
		fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, unix.IPPROTO_TCP)
		if err != nil {
			return nil, fmt.Errorf("make a socket: %w", err)
		}
		out = append(out, fd)
		for _, option := range [][3]int{{level, transparent, 1}, {unix.SOL_SOCKET, unix.SO_MARK, int(mark)}, {unix.SOL_SOCKET, unix.SO_REUSEADDR, 1}} {
			if err := unix.SetsockoptInt(fd, option[0], option[1], option[2]); err != nil {
				return nil, fmt.Errorf("set option %d of a socket: %w", option[1], err)
			}
		}
		// The host's default congestion control may pace packets, which only helps on real links.
		if err := unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno"); err != nil {
			return nil, fmt.Errorf("set a socket's congestion control: %w", err)
		}
	}
	return out, nil
}
