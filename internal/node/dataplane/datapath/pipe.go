package datapath

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"weave.example/weave/peer/wire"
)

// pipeBytes is the capacity of one direction of a pipe. It holds several receive batches, because one worker may serve both ends.
const pipeBytes = 4 << 20

var errPipeFull = errors.New("pipe is full")

// PipeEnd is one end of a cable in memory. It stands in for a TAP where the daemon may not create one. It implements TapQueue, and is safe
// for concurrent use.
type PipeEnd struct {
	other *PipeEnd
	event *os.File // an eventfd(2) that is readable while packets wait
	raw   syscall.RawConn

	mu      sync.Mutex
	waiting []byte // the packets for this end, from offset read on
	read    int
	sizes   []int // of the packets, from index next on
	next    int
}

// NewPipe returns two ends. Each reads what the other writes.
func NewPipe() (a, b *PipeEnd, err error) {
	if a, err = newPipeEnd(); err != nil {
		return nil, nil, err
	}
	if b, err = newPipeEnd(); err != nil {
		return nil, nil, errors.Join(err, a.Close())
	}
	a.other, b.other = b, a
	return a, b, nil
}

func newPipeEnd() (*PipeEnd, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("eventfd: %w", err)
	}
	p := &PipeEnd{event: os.NewFile(uintptr(fd), "eventfd")}
	p.raw, _ = p.event.SyscallConn() // fails only for a nil file
	return p, nil
}

// WriteV passes the concatenation of parts to the other end as one packet. It fails if that end has no room.
func (p *PipeEnd) WriteV(parts [][]byte) error {
	size := 0
	for _, b := range parts {
		size += len(b)
	}
	to := p.other
	to.mu.Lock()
	defer to.mu.Unlock()
	if size > wire.MaxPacket || len(to.waiting)-to.read+size > pipeBytes {
		return errPipeFull
	}
	if to.read > pipeBytes { // the reader has not caught up for a long time
		to.waiting, to.read = append(to.waiting[:0], to.waiting[to.read:]...), 0
		to.sizes, to.next = append(to.sizes[:0], to.sizes[to.next:]...), 0
	}
	for _, b := range parts {
		to.waiting = append(to.waiting, b...)
	}
	if to.sizes = append(to.sizes, size); len(to.sizes) > 1 {
		return nil
	}
	one := [8]byte{1}
	_, err := to.event.Write(one[:])
	return err
}

// TryRead copies the next packet to buf, which must have wire.MaxPacket bytes, and returns its length. It returns 0 if there is none.
func (p *PipeEnd) TryRead(buf []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.sizes) == 0 {
		return 0, nil
	}
	n := copy(buf, p.waiting[p.read:p.read+p.sizes[p.next]])
	p.read += p.sizes[p.next]
	if p.next++; p.next < len(p.sizes) {
		return n, nil
	}
	p.waiting, p.read, p.sizes, p.next = p.waiting[:0], 0, p.sizes[:0], 0
	var count [8]byte
	_, err := p.event.Read(count[:])
	return n, err
}

// Control calls f with a descriptor for poll(2).
func (p *PipeEnd) Control(f func(fd uintptr)) error { return p.raw.Control(f) }

// Close releases the descriptor of this end.
func (p *PipeEnd) Close() error { return p.event.Close() }
