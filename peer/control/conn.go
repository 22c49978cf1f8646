package control

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer/wire"
)

// A Conn is one control connection. Its methods may be called concurrently and
// never block.
//
//	        Close, Send(Goodbye),
//	        overflow                    goodbye written, or too late
//	open ───────────────────► closing ───────────────────────────► closed
//	  │                                                              ▲
//	  └──────────── read or write error, other end's Goodbye ────────┘
type Conn struct {
	// The exported fields never change.
	Dialled string // the target passed to Dial; "" for an incoming connection
	Remote  netip.AddrPort
	Static  [32]byte // the X25519 public key that the other end authenticated with
	Version uint8    // the negotiated protocol version

	id     uint64
	tr     *Transport
	tcp    *net.TCPConn
	in     half // owned by the reader
	out    half // owned by the writer
	writer sync.WaitGroup

	mu        sync.Mutex // guards the following fields
	pending   pending
	lastWrite time.Time // when the last message was written
	writing   bool      // a writer is running, or has sent the Goodbye
	closing   bool
	ended     bool  // nothing can be written any more
	cause     error // why the connection is closing or closed
}

// ID returns the connection's ID, which is unique within the Transport and never 0.
func (c *Conn) ID() uint64 { return c.id }

// Send queues m, which must not be modified afterwards; the same m may be sent on several connections. Queued messages are merged, see
// pending. The connection is closed if more than Limits.Queue bytes are queued. After Close, m is dropped. Sending a Goodbye is the same as
// calling Close with its reason.
func (c *Conn) Send(m *wire.Control) {
	if bye := m.GetGoodbye(); bye != nil {
		c.Close(bye.GetReason())
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing {
		return
	}
	c.pending.add(m)
	if c.pending.bytes > c.tr.limits.Queue {
		c.pending = pending{}
		c.tr.count.overflows.Add(1)
		c.beginClose(errors.New("peer does not keep up: send queue full"))
	}
	c.startWriter()
}

// sendData queues a message of a data session. It returns false if the message was dropped.
func (c *Conn) sendData(message []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing || !c.pending.addData(message, c.tr.limits.Data) {
		return false
	}
	c.startWriter()
	return true
}

// Close sends the queued messages and a Goodbye, then closes the connection within Limits.Goodbye. Only the first call's reason is used.
func (c *Conn) Close(reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closing {
		c.beginClose(&ClosedError{Reason: reason})
	}
	c.startWriter()
}

// beginClose moves from open to closing. The caller holds mu.
func (c *Conn) beginClose(cause error) {
	c.closing, c.cause = true, cause
	_ = c.tcp.SetDeadline(time.Now().Add(c.tr.limits.Goodbye)) // also applies to a blocked read or write
}

// fail moves to closed at once.
func (c *Conn) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closing, c.ended, c.cause = true, true, cmp.Or(c.cause, err)
	_ = c.tcp.Close()
}

var errSilent = fmt.Errorf("peer has been silent for too long: %w", os.ErrDeadlineExceeded)

// runReader delivers messages until the stream ends. It then closes the connection and reports Down.
func (c *Conn) runReader() {
	c.fail(c.read()) // after a Goodbye: the other end closed, or the deadline passed
	c.writer.Wait()
	c.tr.ended(c)
}

// read delivers messages, and returns the error that ends the stream.
func (c *Conn) read() error {
	defer c.in.release()
	ahead := bufio.NewReaderSize(c.tcp, readAhead)
	for {
		b, err := c.readMessage(ahead)
		if err != nil {
			return readError(err)
		}
		if err := c.take(b); err != nil {
			return err
		}
		if ahead.Buffered() == 0 {
			c.in.release() // the next frame may be half a minute away
		}
	}
}

// take delivers a message. An error ends the stream.
func (c *Conn) take(b []byte) error {
	m := new(wire.Control) // copies out of b
	if err := proto.Unmarshal(b, m); err != nil {
		c.tr.count.malformed.Add(1)
		return nil
	}
	if m.GetHeartbeat() != nil || c.isClosing() {
		return nil
	}
	if d := m.GetData(); d != nil {
		if c.tr.cfg.Data != nil {
			c.tr.cfg.Data(Data{Conn: c, Message: d.GetMessage()})
		}
		return nil
	}
	c.tr.emit(Message{Conn: c, Message: m})
	if bye := m.GetGoodbye(); bye != nil {
		return goodbyeError(bye.GetReason())
	}
	return nil
}

// readMessage reads the parts of one message and joins them.
func (c *Conn) readMessage(r io.Reader) ([]byte, error) {
	var msg []byte
	for {
		c.deadline(c.tcp.SetReadDeadline, c.tr.limits.Idle)
		part, more, err := c.in.open(r)
		if err != nil {
			return nil, err
		}
		if len(msg)+len(part) > MaxMessage {
			return nil, errTooLong
		}
		if msg == nil && !more {
			return part, nil
		}
		msg = append(msg, part...)
		if !more {
			return msg, nil
		}
	}
}

// deadline sets a deadline d from now. A closing connection keeps its final deadline.
func (c *Conn) deadline(set func(time.Time) error, d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closing {
		_ = set(time.Now().Add(d))
	}
}

func (c *Conn) isClosing() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closing
}

func readError(err error) error {
	switch {
	case errors.Is(err, io.EOF):
		return &GoodbyeError{}
	case timedOut(err):
		return errSilent
	}
	return err
}
