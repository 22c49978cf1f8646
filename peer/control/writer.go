package control

import (
	"errors"
	"fmt"
	"net"
	"time"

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
		if !box.full() {
			m, closing := c.next(len(box.frames) == 0)
			var err error
			switch {
			case m != nil:
				err = c.seal(box, m)
			case len(box.frames) > 0:
				err = c.write(box)
			case closing:
				err = c.sealGoodbye(box)
			default:
				return nil
			}
			if err != nil {
				return err
			}
			continue
		}
		if err := c.write(box); err != nil {
			return err
		}
		if box.bye {
			return c.tcp.CloseWrite()
		}
	}
}

// full reports whether the collected frames must be written before more are added.
func (b *outbox) full() bool { return len(b.frames) >= writeChunk || b.bye }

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
	if n := proto.Size(m); cap(box.plain) < n {
		c.tr.shared.pool.put(box.plain)
		box.plain = c.tr.shared.pool.get(n)
	}
	if box.plain, err = (proto.MarshalOptions{}).MarshalAppend(box.plain[:0], m); err != nil {
		return fmt.Errorf("encode message: %w", err)
	}
	if n := len(box.frames) + framesLen(len(box.plain)); cap(box.frames) < n {
		longer := append(c.tr.shared.pool.get(n), box.frames...)
		c.tr.shared.pool.put(box.frames)
		box.frames = longer
	}
	if box.frames, err = c.out.seal(box.frames, box.plain); err != nil {
		return fmt.Errorf("send: %w", err)
	}
	return nil
}

// write writes the frames in the box. Limits.Write applies to each chunk rather than to the whole, for the sake of slow peers. Without
// mayBlock it makes one non-blocking write of at most one chunk per box, and returns errWait for the rest.
func (c *Conn) write(box *outbox) error {
	b := box.frames
	for len(b) > 0 {
		chunk := b[:min(len(b), writeChunk)]
		if !box.mayBlock {
			if !box.wrote {
				b = b[c.writeNow(chunk):]
			}
			if box.wrote = true; len(b) > 0 {
				box.frames = append(box.frames[:0], b...)
				return errWait
			}
			break
		}
		c.deadline(c.tcp.SetWriteDeadline, c.tr.limits.Write)
		n, err := c.tcp.Write(chunk)
		if err != nil {
			return c.writeError(err)
		}
		b = b[n:]
	}
	c.tr.shared.pool.put(box.frames) // idle connections hold no buffers
	c.tr.shared.pool.put(box.plain)
	box.frames, box.plain = nil, nil
	c.out.release()
	c.mu.Lock()
	c.lastWrite = time.Now()
	c.mu.Unlock()
	return nil
}

func (c *Conn) writeError(err error) error {
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() && !c.isClosing() {
		c.tr.count.writeTimeouts.Add(1)
		return fmt.Errorf("peer does not read: %w", err)
	}
	return err
}
