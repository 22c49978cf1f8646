package host

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// One direction of a relayed connection has a buffer of about one super-frame. Once a read fills that, it has one of several, so that fewer
// writes end in a short frame.
const spliceBuffer, bulkBuffer = 64 << 10, 256 << 10

// stream is a connection that supports half-close, such as *Conn and *net.TCPConn.
type stream interface {
	net.Conn
	CloseWrite() error
}

// splice copies between two connections until both directions have ended, then closes both. It propagates a half-close. An error, or the
// end of ctx, resets both connections.
func splice(ctx context.Context, a, b stream) {
	stop := context.AfterFunc(ctx, func() { abort(a); abort(b) })
	var wg sync.WaitGroup
	wg.Go(func() { spliceHalf(a, b) })
	spliceHalf(b, a)
	wg.Wait()
	stop()
	a.Close()
	b.Close()
}

func spliceHalf(to, from stream) {
	err := copyStream(to, from)
	if err == nil {
		err = to.CloseWrite()
	}
	if err != nil {
		abort(to)
		abort(from)
	}
}

// copyStream is like io.Copy, with a buffer that grows for a bulk transfer.
func copyStream(to io.Writer, from io.Reader) error {
	for buf := make([]byte, spliceBuffer); ; {
		n, err := from.Read(buf)
		if n > 0 {
			if _, err := to.Write(buf[:n]); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if n == len(buf) && n < bulkBuffer {
			buf = make([]byte, bulkBuffer)
		}
	}
}

// abort resets a connection if its type allows, so that the other end does not mistake a truncated stream for a complete one.
func abort(c net.Conn) {
	switch c := c.(type) {
	case *Conn:
		c.Abort()
	case *buffered:
		abort(c.stream)
	case *net.TCPConn:
		_ = c.SetLinger(0)
		_ = c.Close()
	default:
		_ = c.Close()
	}
}

// maxDatagram is the size of buffers for datagrams.
const maxDatagram = 65535

// exchangeDatagrams relays datagrams between two connections until both are idle, one fails or ctx ends. It closes both.
func exchangeDatagrams(ctx context.Context, a, b net.Conn, idle time.Duration) {
	stop := context.AfterFunc(ctx, func() { a.Close(); b.Close() })
	var wg sync.WaitGroup
	var last atomic.Int64
	last.Store(time.Now().UnixNano())
	half := func(to, from net.Conn) {
		receiveUntilIdle(from, idle, &last, func(b []byte) { _, _ = to.Write(b) })
		a.Close()
		b.Close()
	}
	wg.Go(func() { half(a, b) })
	half(b, a)
	wg.Wait()
	stop()
}

// receiveUntilIdle passes datagrams to f until c fails or last is older than idle. It updates last, as other goroutines may.
func receiveUntilIdle(c net.Conn, idle time.Duration, last *atomic.Int64, f func([]byte)) {
	buf := make([]byte, maxDatagram)
	for {
		_ = c.SetReadDeadline(time.Unix(0, last.Load()).Add(idle))
		n, err := c.Read(buf)
		switch {
		case err == nil:
			last.Store(time.Now().UnixNano())
			f(buf[:n])
		case !timedOut(err) || time.Since(time.Unix(0, last.Load())) >= idle:
			return
		}
	}
}

// timedOut reports whether err is an expired deadline of a kernel or netstack socket.
func timedOut(err error) bool {
	ne, ok := errors.AsType[net.Error](err)
	return ok && ne.Timeout() || errors.Is(err, os.ErrDeadlineExceeded)
}
