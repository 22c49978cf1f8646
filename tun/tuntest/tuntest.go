// Package tuntest provides an in-memory TAP for tests.
//
// A packet (a virtio-net header and an Ethernet frame, as in package tun) that is written to one End of a Pipe is read at the other. A full
// pipe drops and counts packets. An End is safe for concurrent use.
package tuntest

import (
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// HeaderLen repeats tun.HeaderLen, so that tests of pure packages need not import tun.
const HeaderLen = 10

// End is one end of a Pipe. It has the methods of tun.Queue, and Read.
type End struct {
	in, out chan []byte
	closed  chan struct{}
	once    *sync.Once
	dropped atomic.Uint64
	full    *os.File // an eventfd that counts the packets in in
	far     *os.File // that of the other end
}

// Pipe returns two joined ends, each holding up to depth packets that the other side wrote. Closing either closes both.
func Pipe(depth int) (a, b *End) {
	there, back := make(chan []byte, depth), make(chan []byte, depth)
	closed, once := make(chan struct{}), new(sync.Once)
	fullA, fullB := event(), event()
	a = &End{in: back, out: there, closed: closed, once: once, full: fullA, far: fullB}
	b = &End{in: there, out: back, closed: closed, once: once, full: fullB, far: fullA}
	return a, b
}

// one is what a write adds to an eventfd.
var one = []byte{1, 0, 0, 0, 0, 0, 0, 0}

// event makes an eventfd (eventfd(2)) from which every read takes one.
func event() *os.File {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_SEMAPHORE)
	if err != nil {
		panic(err) // out of descriptors; the test cannot continue
	}
	return os.NewFile(uintptr(fd), "eventfd")
}

// Control lends a descriptor that is readable while there are packets, for poll(2).
func (e *End) Control(f func(fd uintptr)) error {
	raw, err := e.full.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Control(f)
}

// took decrements the eventfd after a packet was read.
func (e *End) took() { _, _ = e.full.Read(make([]byte, 8)) }

// Read waits for a packet and copies it to buf, cutting off what does not fit. After Close it returns os.ErrClosed.
func (e *End) Read(buf []byte) (int, error) {
	select {
	case <-e.closed:
		return 0, os.ErrClosed
	default:
	}
	select {
	case p := <-e.in:
		e.took()
		return copy(buf, p), nil
	case <-e.closed:
		return 0, os.ErrClosed
	}
}

// TryRead is Read that does not wait: 0 and no error mean that nothing is there.
func (e *End) TryRead(buf []byte) (int, error) {
	select {
	case <-e.closed:
		return 0, os.ErrClosed
	default:
	}
	select {
	case p := <-e.in:
		e.took()
		return copy(buf, p), nil
	default:
		return 0, nil
	}
}

// WriteV sends the concatenation of parts as one packet, or drops it when the other side's queue is full.
func (e *End) WriteV(parts [][]byte) error {
	var p []byte
	for _, part := range parts {
		p = append(p, part...)
	}
	select {
	case <-e.closed:
		return os.ErrClosed
	default:
	}
	select {
	case e.out <- p:
		_, _ = e.far.Write(one)
	default:
		e.dropped.Add(1)
	}
	return nil
}

// WriteFrame sends frame behind a zero header: a plain frame, complete as it is.
func (e *End) WriteFrame(frame []byte) error {
	return e.WriteV([][]byte{make([]byte, HeaderLen), frame})
}

// Dropped is how many packets written here found the other side's queue full.
func (e *End) Dropped() uint64 { return e.dropped.Load() }

// Close closes both ends and unblocks their readers and pollers. Closing again returns os.ErrClosed.
func (e *End) Close() error {
	err := os.ErrClosed
	e.once.Do(func() {
		close(e.closed)
		_, _ = e.full.Write(one)
		_, _ = e.far.Write(one)
		err = nil
	})
	return err
}
