package tun

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// maxParts is how many slices one writev takes: UIO_MAXIOV of the kernel.
const maxParts = 1024

// Queue is one descriptor of a TAP: an independent stream of packets in both directions. The package comment has the rules for concurrent
// use.
//
// The descriptor stays out of the runtime's poller, which would wake a thread for every packet. Callers use poll(2) instead.
type Queue struct {
	file  *os.File
	raw   syscall.RawConn
	plain bool // frames come and go without a header: the Water backend
	count counters

	// RawConn.Control takes a function. These are created once and keep their arguments here, so that calls do not allocate.
	try struct {
		fn  func(fd uintptr)
		buf []byte
		n   int
		err error
	}
	mu    sync.Mutex // guards write
	write struct {
		fn    func(fd uintptr)
		iov   []unix.Iovec
		n     int
		errno syscall.Errno
		seg   *segmenter // plain only
	}
}

func newQueue(f *os.File, plain bool) (*Queue, error) {
	raw, err := f.SyscallConn()
	if err != nil {
		return nil, err
	}
	q := &Queue{file: f, raw: raw, plain: plain}
	q.try.fn = q.tryRead
	q.write.fn = q.writev
	q.write.iov = make([]unix.Iovec, 0, 80)
	if plain {
		q.write.seg = newSegmenter()
	}
	return q, nil
}

// lead returns how many leading bytes of a packet the descriptor omits.
func (q *Queue) lead() int {
	if q.plain {
		return HeaderLen
	}
	return 0
}

// Control runs f on the descriptor, which stays open meanwhile. It is for poll(2). After Close it returns os.ErrClosed.
func (q *Queue) Control(f func(fd uintptr)) error {
	if q.raw.Control(f) != nil {
		return os.ErrClosed
	}
	return nil
}

// TryRead reads one packet, header and frame, into buf and returns its length. It returns 0 and no error if no packet is waiting. A packet
// longer than buf is truncated, so buf should hold MaxPacket bytes. Every error is final: os.ErrClosed after Close, or another one if the
// interface or its namespace is gone.
func (q *Queue) TryRead(buf []byte) (int, error) {
	lead := q.lead()
	if len(buf) <= lead {
		return 0, fmt.Errorf("read tap: buffer of %d bytes is too small", len(buf))
	}
	q.try.buf = buf[lead:]
	if err := q.Control(q.try.fn); err != nil {
		return 0, fmt.Errorf("read tap: %w", err)
	}
	q.try.buf = nil
	if q.try.err != nil {
		if errors.Is(q.try.err, unix.EAGAIN) {
			return 0, nil
		}
		return 0, fmt.Errorf("read tap: %w", q.try.err)
	}
	return q.received(buf, q.try.n), nil
}

// tryRead, like writev, never blocks, so it bypasses Go's scheduler. See mmsg in peer/link.
func (q *Queue) tryRead(fd uintptr) {
	for {
		n, _, errno := unix.RawSyscall(unix.SYS_READ, fd, uintptr(unsafe.Pointer(&q.try.buf[0])), uintptr(len(q.try.buf)))
		q.try.n, q.try.err = int(n), nil
		if errno != 0 {
			q.try.err = errno
		}
		if errno != unix.EINTR {
			return
		}
	}
}

// received counts a packet of which n bytes were read and completes its header.
func (q *Queue) received(buf []byte, n int) int {
	if q.plain {
		clear(buf[:HeaderLen])
		n += HeaderLen
	}
	q.count.readPackets.Add(1)
	q.count.readBytes.Add(uint64(n - HeaderLen))
	return n
}

// WriteV writes the concatenation of parts as one packet. The first part must hold the whole header. WriteV neither keeps nor modifies the
// parts. A packet that the kernel rejects is counted in Stats and is not an error. Every error is final: os.ErrClosed after Close, or
// another one if the interface is gone.
func (q *Queue) WriteV(parts [][]byte) error {
	if len(parts) == 0 || len(parts[0]) < HeaderLen || len(parts) > maxParts {
		q.count.droppedRefused.Add(1)
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.plain {
		return q.send(parts)
	}
	if header(parts[0]).plain() {
		return q.sendFrame(parts)
	}
	if !q.write.seg.load(parts) {
		q.count.droppedRefused.Add(1)
		return nil
	}
	for frame := q.write.seg.next(); frame != nil; frame = q.write.seg.next() {
		if err := q.send(frame); err != nil {
			return err
		}
	}
	return nil
}

// sendFrame sends a packet without its header.
func (q *Queue) sendFrame(parts [][]byte) error {
	first := parts[0]
	parts[0] = first[HeaderLen:]
	err := q.send(parts)
	parts[0] = first
	return err
}

// send makes one writev call. The caller holds q.mu.
func (q *Queue) send(parts [][]byte) error {
	iov := q.write.iov[:0]
	for _, p := range parts {
		if len(p) == 0 {
			continue
		}
		v := unix.Iovec{Base: &p[0]}
		v.SetLen(len(p))
		iov = append(iov, v)
	}
	if len(iov) == 0 {
		q.count.droppedRefused.Add(1)
		return nil
	}
	q.write.iov = iov
	err := q.Control(q.write.fn)
	clear(iov) // do not hold the caller's memory
	if err != nil {
		return fmt.Errorf("write tap: %w", err)
	}
	return q.sent(q.write.n, q.write.errno)
}

func (q *Queue) writev(fd uintptr) {
	iov := q.write.iov
	for {
		n, _, errno := unix.RawSyscall(unix.SYS_WRITEV, fd, uintptr(unsafe.Pointer(&iov[0])), uintptr(len(iov)))
		if errno != unix.EINTR {
			q.write.n, q.write.errno = int(n), errno
			return // never wait for room: a full queue drops
		}
	}
}

// sent counts the outcome of a write, and returns an error if the interface is gone.
func (q *Queue) sent(n int, errno syscall.Errno) error {
	switch errno {
	case 0:
		if !q.plain {
			n -= HeaderLen
		}
		q.count.writtenPackets.Add(1)
		q.count.writtenBytes.Add(uint64(n))
	case unix.EAGAIN, unix.ENOBUFS, unix.ENOMEM:
		q.count.droppedFull.Add(1)
	case unix.EIO, unix.ENETDOWN:
		q.count.droppedDown.Add(1)
	case unix.EBADF, unix.EBADFD, unix.ENODEV:
		return fmt.Errorf("write tap: interface is gone: %w", errno)
	default:
		q.count.droppedRefused.Add(1)
	}
	return nil
}

// Stats returns the queue's counts.
func (q *Queue) Stats() Stats {
	c := &q.count
	return Stats{
		ReadPackets: c.readPackets.Load(), ReadBytes: c.readBytes.Load(),
		WrittenPackets: c.writtenPackets.Load(), WrittenBytes: c.writtenBytes.Load(),
		DroppedFull: c.droppedFull.Load(), DroppedDown: c.droppedDown.Load(), DroppedRefused: c.droppedRefused.Load(),
	}
}
