package datapath

import (
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/peer/wire"
)

const (
	// aheadPackets limits the packets that one worker has read ahead. It suffices for the send buffers of four TCP streams. Beyond it,
	// light packets wait in the TAP again.
	aheadPackets = 256
	// aheadBytes limits how much one turn reads ahead. It exceeds burstBytes, so that the reader gains on the streams.
	aheadBytes = 4 * burstBytes
	// aheadTime is how long a worker reads ahead after a light packet has met a stream. A stream alone is spared the cost: its packets
	// would leave the processor's cache before they are forwarded.
	aheadTime = time.Second
)

// waiting is a buffer for a packet that has been read ahead.
type waiting struct {
	next *waiting
	buf  []byte // like Transmitter.Buf
	size int    // of the packet
}

// backlog is a queue of the bulk packets that have been read ahead from one port. It belongs to the worker that reads the port.
type backlog struct {
	first, last *waiting

	behind bool          // the last turn did not empty the port's queue
	until  time.Duration // when reading ahead ends, by Dataplane.now
}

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
	memory []byte // nil until the first get
	free   []*waiting
	used   time.Duration // when a worker last read ahead, by Dataplane.now; 0 after trim
}

// get returns the most recently freed buffer, or nil if all are lent.
func (s *spares) get() *waiting {
	if s.memory == nil {
		s.open()
	}
	if len(s.free) == 0 {
		return nil
	}
	w := s.free[len(s.free)-1]
	s.free = s.free[:len(s.free)-1]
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

// trim returns the buffers' memory to the system, unless they were used recently. No buffer may be lent.
func (s *spares) trim(now time.Duration) {
	if now-s.used > aheadTime {
		s.used = 0
		_ = unix.Madvise(s.memory, unix.MADV_DONTNEED) // a failure only keeps the memory
	}
}

// overtakes reports whether a packet from a port's queue is light. If it has met a stream there, that extends the time of reading ahead.
// Super-frames do not extend it, because each stream begins with light ones.
func (u *Transmitter) overtakes(packet []byte, from *LocalPort) bool {
	if len(packet) < wire.VnetLen || u.dp.classify(packet[wire.VnetLen:], 0) { // its bytes are counted when it is forwarded
		return false
	}
	if from.backlog.behind && !wire.IsSuper(packet) {
		from.backlog.until = u.dp.now() + aheadTime
	}
	return true
}

// readAhead empties a queue in which light packets may wait behind bulk ones. It forwards the light ones, and adds the others to the
// port's backlog. It does nothing unless a light packet has waited recently. It returns the number of bytes forwarded, and leaves an
// error to the next read.
func (u *Transmitter) readAhead(in *inlet) (forwarded int) {
	now := u.dp.now()
	if now >= in.port.backlog.until {
		return 0
	}
	u.spares.used = now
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
		if u.overtakes(w.buf[wire.Headroom:][:n], in.port) {
			forwarded += u.forwardWaiting(w, in.port)
		} else {
			in.port.backlog.add(w)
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
