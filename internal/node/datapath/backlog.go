package datapath

import (
	"golang.org/x/sys/unix"

	"weave.example/weave/peer/wire"
)

const (
	// aheadPackets limits the packets that one worker has read ahead. It suffices for the send buffers of four TCP streams. Beyond it,
	// light packets wait in the TAP again.
	aheadPackets = 256
	// aheadBytes limits how much one turn reads ahead. It exceeds burstBytes, so that the reader gains on the streams.
	aheadBytes = 4 * burstBytes
)

// waiting is a buffer for a packet that has been read ahead.
type waiting struct {
	next *waiting
	buf  []byte // like Transmitter.Buf
	size int    // of the packet
}

// backlog is a queue of the bulk packets that have been read ahead from one port. It belongs to the worker that reads the port.
type backlog struct{ first, last *waiting }

func (b *backlog) empty() bool { return b.first == nil }

func (b *backlog) add(w *waiting) {
	if w.next = nil; b.empty() {
		b.first = w
	} else {
		b.last.next = w
	}
	b.last = w
}

func (b *backlog) take() *waiting {
	w := b.first
	b.first = w.next
	return w
}

// spares holds a worker's buffers for backlogs. Their memory is outside Go's heap, so that trim can return it at once.
type spares struct {
	memory  []byte // nil until the first get
	free    []*waiting
	touched bool // since the last trim
}

// get returns the buffer that was used last, or nil if there is none.
func (s *spares) get() *waiting {
	if s.memory == nil {
		s.open()
	}
	if len(s.free) == 0 {
		return nil
	}
	w := s.free[len(s.free)-1]
	s.free, s.touched = s.free[:len(s.free)-1], true
	return w
}

func (s *spares) put(w *waiting) { s.free = append(s.free, w) }

// open creates the buffers. After a failure there are none, and get does not try again.
func (s *spares) open() {
	var err error
	s.memory, err = unix.Mmap(-1, 0, aheadPackets*packetBuffer, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		s.memory = []byte{}
	}
	for rest := s.memory; len(rest) > 0; rest = rest[packetBuffer:] {
		s.put(&waiting{buf: rest[:packetBuffer:packetBuffer]})
	}
}

// lent reports whether a buffer is in a backlog.
func (s *spares) lent() bool { return len(s.free) < len(s.memory)/packetBuffer }

// trim returns the buffers' memory to the system. No buffer may be lent.
func (s *spares) trim() {
	if s.touched {
		s.touched = false
		_ = unix.Madvise(s.memory, unix.MADV_DONTNEED) // a failure only keeps the memory
	}
}

// readAhead empties a queue in which light packets may wait behind bulk ones. It forwards the light ones, and adds the others to the
// port's backlog. It returns the number of bytes forwarded, and leaves an error to the next read.
func (u *Transmitter) readAhead(in *inlet) (forwarded int) {
	for read := 0; read < aheadBytes && forwarded < burstBytes; {
		w := u.spares.get()
		if w == nil {
			break
		}
		n, err := in.queue.TryRead(w.buf[wire.Headroom:])
		if n == 0 || err != nil {
			u.spares.put(w)
			break
		}
		w.size, read = n, read+n
		if n >= wire.VnetLen && u.dp.classify(w.buf[wire.Headroom+wire.VnetLen:wire.Headroom+n], 0) { // it is counted when it is forwarded
			in.port.backlog.add(w)
		} else {
			forwarded += u.forwardWaiting(w, in.port)
		}
	}
	if forwarded > 0 {
		u.Out.Flush()
	}
	return forwarded
}

// catchUp forwards the packets of a port's backlog, up to burstBytes, and returns the number of bytes.
func (u *Transmitter) catchUp(from *LocalPort) (total int) {
	for total < burstBytes && !from.backlog.empty() {
		total += u.forwardWaiting(from.backlog.take(), from)
	}
	return total
}

// forwardWaiting forwards a packet, frees its buffer and returns its size.
func (u *Transmitter) forwardWaiting(w *waiting, from *LocalPort) int {
	own := u.Buf
	u.Buf = w.buf
	u.Forward(w.size, from)
	u.Buf = own
	u.spares.put(w)
	return w.size
}

// discard drops the backlog of a port that has been removed.
func (u *Transmitter) discard(from *LocalPort) {
	for !from.backlog.empty() {
		u.spares.put(from.backlog.take())
		u.dp.Counters.Add(dropTap, 1)
	}
}
