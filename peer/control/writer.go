package control

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer/wire"
)

const writeChunk = 64 << 10 // bytes of frames collected before a write

// outbox collects the frames for the next write.
type outbox struct {
	frames, plain []byte
	wrote         bool // a non-blocking write has been tried
	bye           bool // the frames end with a Goodbye
	mayBlock      bool // the writer is dedicated to this connection
}

// startWriter schedules a writer unless one is running. Writers end when the queue is empty, so an idle connection needs no goroutine. The
// caller holds mu.
func (c *Conn) startWriter() {
	if c.writing || c.ended {
		return
	}
	c.writing = true
	c.writer.Add(1)
	c.tr.write(c)
}

// sendHeartbeat queues a heartbeat if nothing was written for the given time.
func (c *Conn) sendHeartbeat(now time.Time, while time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closing && now.Sub(c.lastWrite) >= while {
		c.lastWrite, c.pending.heartbeat = now, true
		c.startWriter()
	}
}

// writeAll writes all queued messages. On a closing connection it then sends the Goodbye, which makes the other end close. If it returns
// errWait, call it again with the same box and mayBlock set.
func (c *Conn) writeAll(box *outbox) error {
	for {
		var m *wire.Control
		closing := false
		if len(box.frames) < writeChunk && !box.bye {
			m, closing = c.next(len(box.frames) == 0)
		}
		var err error
		switch {
		case m != nil:
			err = c.seal(box, m)
		case len(box.frames) > 0:
			if err = c.write(box); err == nil && box.bye {
				return c.tcp.CloseWrite()
			}
		case closing:
			err = c.sealGoodbye(box)
		default:
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// next dequeues the next message. If there is none and done is set, the writer is finished and another may start, unless the connection is
// closing.
func (c *Conn) next(done bool) (m *wire.Control, closing bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m = c.pending.next()
	if m == nil && done && !c.closing {
		c.writing = false
	}
	return m, c.closing
}

// sealGoodbye puts the final Goodbye into the empty box.
func (c *Conn) sealGoodbye(box *outbox) error {
	c.mu.Lock()
	reason := c.cause.Error()
	c.mu.Unlock()
	box.bye = true
	return c.seal(box, goodbye(reason))
}

// seal encrypts m and adds it to the box.
func (c *Conn) seal(box *outbox, m *wire.Control) error {
	var err error
	box.plain = c.tr.pool.grow(box.plain[:0], proto.Size(m))
	if box.plain, err = (proto.MarshalOptions{}).MarshalAppend(box.plain, m); err != nil {
		return fmt.Errorf("encode message: %w", err)
	}
	box.frames = c.tr.pool.grow(box.frames, framesLen(len(box.plain)))
	if box.frames, err = c.out.seal(box.frames, box.plain); err != nil {
		return fmt.Errorf("send: %w", err)
	}
	return nil
}

// write writes the frames in the box. Limits.Write applies to each chunk rather than to the whole, for the sake of slow peers. Without
// mayBlock it makes one non-blocking write of at most one chunk per box, and returns errWait for the rest.
func (c *Conn) write(box *outbox) error {
	b := box.frames
	if !box.mayBlock && !box.wrote {
		b, box.wrote = b[c.writeNow(b[:min(len(b), writeChunk)]):], true
	}
	if !box.mayBlock && len(b) > 0 {
		box.frames = append(box.frames[:0], b...)
		return errWait
	}
	for chunk := range slices.Chunk(b, writeChunk) {
		c.deadline(c.tcp.SetWriteDeadline, c.tr.limits.Write)
		if _, err := c.tcp.Write(chunk); err != nil {
			return c.writeError(err)
		}
	}
	c.tr.pool.put(box.frames) // idle connections hold no buffers
	c.tr.pool.put(box.plain)
	box.frames, box.plain = nil, nil
	c.out.release()
	c.mu.Lock()
	c.lastWrite = time.Now()
	c.mu.Unlock()
	return nil
}

func (c *Conn) writeError(err error) error {
	if timedOut(err) && !c.isClosing() {
		c.tr.count.writeTimeouts.Add(1)
		return fmt.Errorf("peer does not read: %w", err)
	}
	return err
}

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
	w := &t.writers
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
	for c := t.writers.next(); c != nil; c = t.writers.next() {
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
		w.running--
		return nil
	}
	return shift(&w.queue)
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
