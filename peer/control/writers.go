package control

import (
	"errors"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"
)

// errWait means that a shared writer would have to block on one connection.
var errWait = errors.New("write would wait")

// writers is a pool of goroutines that make non-blocking writes for all connections. Without it a broadcast would start one goroutine per
// connection at once, and the runtime would keep all their stacks. A connection with a full socket or a long queue gets its own goroutine.
type writers struct {
	mu      sync.Mutex // guards the following fields
	queue   []*Conn    // oldest first
	running int
}

// write queues a connection for the shared writers. The caller has set Conn.writing and added to Conn.writer.
func (t *Transport) write(c *Conn) {
	w := &t.shared.writers
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue = append(w.queue, c)
	if w.running < runtime.GOMAXPROCS(0) {
		w.running++
		t.spawn(t.serveWriters)
	}
}

// serveWriters writes for the queued connections until none is left.
func (t *Transport) serveWriters() {
	for {
		c := t.shared.writers.next()
		if c == nil {
			return
		}
		box := new(outbox)
		if err := c.writeAll(box); !errors.Is(err, errWait) {
			c.wrote(err)
			continue
		}
		box.mayBlock = true
		t.spawn(func() { c.wrote(c.writeAll(box)) })
	}
}

// next dequeues a connection. If it returns nil, the calling goroutine must end.
func (w *writers) next() *Conn {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.queue) == 0 {
		w.queue = nil
		w.running--
		return nil
	}
	c := w.queue[0]
	w.queue[0] = nil
	w.queue = w.queue[1:]
	return c
}

// wrote finishes the write that Transport.write scheduled.
func (c *Conn) wrote(err error) {
	if err != nil {
		c.fail(err)
	}
	c.writer.Done()
}

// writeNow writes as much as the socket accepts without blocking. It ignores errors, which the following blocking write reports.
func (c *Conn) writeNow(b []byte) (n int) {
	raw, err := c.tcp.SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Write(func(fd uintptr) bool {
		n, _ = unix.Write(int(fd), b)
		return true
	})
	return max(n, 0)
}
