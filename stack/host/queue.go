package host

import (
	"fmt"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
)

// Limits of the port's queue. A full queue drops packets like a TAP's, which slows TCP down.
const (
	queuePackets = 1024
	queueBytes   = 16 << 20
)

// queue holds outgoing packets until the port's reader takes them. Its descriptor is readable while packets wait. The descriptor is touched
// only when the reader's view changes between empty and non-empty, not for every packet.
type queue struct {
	event *os.File // an eventfd, see eventfd(2)
	raw   syscall.RawConn

	mu        sync.Mutex // guards the fields below
	ring      [queuePackets]*stack.PacketBuffer
	head      int
	count     int
	bytes     int
	signalled bool // event is readable
	closed    bool
}

func newQueue() (*queue, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("eventfd: %w", err)
	}
	q := &queue{event: os.NewFile(uintptr(fd), "eventfd")}
	if q.raw, err = q.event.SyscallConn(); err != nil {
		q.event.Close()
		return nil, err
	}
	return q, nil
}

// push queues a new reference to pkt and reports whether there was room.
func (q *queue) push(pkt *stack.PacketBuffer) bool {
	size := pkt.Size()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed || q.count == queuePackets || q.bytes+size > queueBytes {
		return false
	}
	q.ring[(q.head+q.count)%queuePackets] = pkt.IncRef()
	q.count++
	q.bytes += size
	if !q.signalled {
		q.signalled = true
		q.signal()
	}
	return true
}

// pop returns the next packet and passes its reference to the caller. It returns nil and true if the queue is empty, and false if it is
// closed.
func (q *queue) pop() (*stack.PacketBuffer, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return nil, false
	}
	if q.count == 0 {
		if q.signalled {
			q.signalled = false
			var b [8]byte
			_, _ = q.event.Read(b[:])
		}
		return nil, true
	}
	pkt := q.ring[q.head]
	q.ring[q.head] = nil
	q.head = (q.head + 1) % queuePackets
	q.count--
	q.bytes -= pkt.Size()
	return pkt, true
}

// close drops the queued packets and wakes the poller. The descriptor stays open and readable.
func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	q.closed = true
	for ; q.count > 0; q.count-- {
		q.ring[q.head].DecRef()
		q.ring[q.head] = nil
		q.head = (q.head + 1) % queuePackets
	}
	if !q.signalled {
		q.signal()
	}
}

// signal makes the descriptor readable. q.mu must be held.
func (q *queue) signal() { _, _ = q.event.Write([]byte{1, 0, 0, 0, 0, 0, 0, 0}) }

// control calls f with the descriptor, for poll(2).
func (q *queue) control(f func(fd uintptr)) error {
	if q.raw.Control(f) != nil {
		return os.ErrClosed
	}
	return nil
}
