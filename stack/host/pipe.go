package host

import (
	"errors"
	"io"
	"net"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	pipeBytes = 1 << 20 // requested pipe capacity
	pipesKept = 8

	// After moving busyBytes, a mover waits up to busyWait milliseconds in poll(2), since a stream continues much sooner. Waiting in Go's
	// poller involves a second thread, which costs a third of the throughput on two processors. At most busyWaiters wait this way.
	busyBytes   = 32 << 10
	busyWait    = 2
	busyWaiters = 16
)

// pipe is a kernel pipe. It is empty while it is in the pool.
type pipe struct{ r, w int }

// pipes is a pool of pipes. It is safe for concurrent use.
type pipes struct {
	free    chan pipe
	waiting atomic.Int32 // goroutines in await
	none    bool         // for tests: get fails
}

func newPipes() *pipes { return &pipes{free: make(chan pipe, pipesKept)} }

func (p *pipes) get() (pipe, error) {
	select {
	case one := <-p.free:
		return one, nil
	default:
	}
	if p.none {
		return pipe{}, unix.EMFILE
	}
	var fds [2]int
	if err := unix.Pipe2(fds[:], unix.O_CLOEXEC|unix.O_NONBLOCK); err != nil {
		return pipe{}, err
	}
	_, _ = unix.FcntlInt(uintptr(fds[0]), unix.F_SETPIPE_SZ, pipeBytes) // may exceed the user's limit; a smaller pipe works too
	return pipe{fds[0], fds[1]}, nil
}

func (p *pipes) put(one pipe) {
	select {
	case p.free <- one:
	default:
		one.close()
	}
}

// await polls a socket briefly and reports whether it is ready.
func (p *pipes) await(fd int, events int16) bool {
	defer p.waiting.Add(-1)
	if p.waiting.Add(1) > busyWaiters {
		return false
	}
	n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: events}}, busyWait)
	return n > 0 && err == nil
}

// close closes the pooled pipes.
func (p *pipes) close() {
	for {
		select {
		case one := <-p.free:
			one.close()
		default:
			return
		}
	}
}

func (p pipe) close() {
	unix.Close(p.r)
	unix.Close(p.w)
}

// mover moves bytes from one socket to another with splice(2). It holds a pipe only while data flows, and copies if it cannot get one.
type mover struct {
	pipes    *pipes
	to, from *net.TCPConn
	out, in  syscall.RawConn
	pipe     pipe
	has      bool // pipe is valid
	bytes    int  // in the pipe
	busy     bool // the last move had at least busyBytes
	copied   []byte
	buf      []byte
}

func newMover(p *pipes, to, from *net.TCPConn) (*mover, error) {
	m := &mover{pipes: p, to: to, from: from}
	var errs [2]error
	m.out, errs[0] = to.SyscallConn()
	m.in, errs[1] = from.SyscallConn()
	return m, errors.Join(errs[:]...)
}

// take waits for data, reads it and returns its length. It returns 0 at EOF.
func (m *mover) take() (int, error) {
	var err error
	closed := m.in.Read(func(fd uintptr) bool {
		if !m.has {
			if m.pipe, err = m.pipes.get(); err != nil {
				return true
			}
			m.has = true
		}
		m.bytes, err = splicePipe(int(fd), m.pipe.w, pipeBytes)
		if errors.Is(err, unix.EAGAIN) && m.busy && m.pipes.await(int(fd), unix.POLLIN) {
			m.bytes, err = splicePipe(int(fd), m.pipe.w, pipeBytes)
		}
		m.busy = m.bytes >= busyBytes
		if errors.Is(err, unix.EAGAIN) {
			m.release()
			return false
		}
		return true
	})
	if closed != nil {
		return 0, closed
	}
	if m.has {
		return m.bytes, err
	}
	if m.buf == nil {
		m.buf = make([]byte, spliceBuffer)
	}
	n, err := m.from.Read(m.buf)
	m.copied = m.buf[:n]
	if n > 0 || errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

// give writes the data that take has read.
func (m *mover) give() error {
	if !m.has {
		_, err := m.to.Write(m.copied)
		return err
	}
	var err error
	closed := m.out.Write(func(fd uintptr) bool {
		for m.bytes > 0 {
			var n int
			n, err = splicePipe(m.pipe.r, int(fd), m.bytes)
			if errors.Is(err, unix.EAGAIN) && m.pipes.await(int(fd), unix.POLLOUT) {
				continue
			}
			if err != nil {
				return !errors.Is(err, unix.EAGAIN)
			}
			m.bytes -= n
		}
		return true
	})
	return errors.Join(closed, err)
}

// release returns the empty pipe to the pool.
func (m *mover) release() {
	m.pipes.put(m.pipe)
	m.has = false
}

// close releases the pipe and discards unwritten data.
func (m *mover) close() {
	switch {
	case m.has && m.bytes == 0:
		m.release()
	case m.has:
		m.pipe.close()
	}
}

// splicePipe moves bytes between a socket and a pipe without blocking.
func splicePipe(from, to, n int) (int, error) {
	for {
		moved, err := unix.Splice(from, nil, to, nil, n, unix.SPLICE_F_MOVE|unix.SPLICE_F_NONBLOCK)
		if !errors.Is(err, unix.EINTR) {
			return int(moved), err
		}
	}
}
