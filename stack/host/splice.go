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

// spliceBuffer is the buffer size in bytes for one direction of a relayed connection: about one super-frame.
const spliceBuffer = 64 << 10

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
	// The wrappers hide ReadFrom and WriteTo, which would bypass the buffer.
	_, err := io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, make([]byte, spliceBuffer))
	if err == nil {
		err = to.CloseWrite()
	}
	if err != nil {
		abort(to)
		abort(from)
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
