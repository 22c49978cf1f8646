package link

import (
	"net/netip"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// maxSegments is the most datagrams one call may carry: UDP_MAX_SEGMENTS
	// of Linux before 6.9 (include/linux/udp.h); later kernels allow 128.
	maxSegments = 64
	// maxRun4 and maxRun6 are the most payload bytes of a run: an IP packet
	// less the IP and UDP headers.
	maxRun4 = 65535 - 20 - 8
	maxRun6 = 65535 - 40 - 8

	stallLimit  = 20 * time.Millisecond // longest wait for room in the send buffer
	gsoRetry    = time.Minute           // how long a destination goes without GSO once refused
	maxRefusers = 1024                  // remembered destinations that refuse GSO
	maxTooBig   = 64                    // reported per Flush
)

// A Sender collects runs and sends them in batches. It belongs to one
// goroutine.
type Sender struct {
	sock    *Socket
	slots   slots
	notes   []note
	n, head int // runs added, runs done
	result  Result
	refused map[netip.AddrPort]time.Time // destinations without GSO, until when
	plain   *Sender                      // fallback for runs that the kernel refused to segment
	gso     bool
	zones   zones
	try     func(fd uintptr) // try, room and ask are created once, so that calls do not allocate
	room    func(fd uintptr)
	ask     func(fd uintptr)
	errno   unix.Errno
	unsent  int32 // result of ask

	timeout time.Duration // of the wait in progress
}

// note describes a queued run.
type note struct {
	from    netip.Addr // invalid if the kernel chooses
	to      netip.AddrPort
	data    []byte
	segment int // bytes per datagram
	count   int // datagrams
}

// Result describes the outcome of the datagrams added since the last Flush.
type Result struct {
	Sent       int        // datagrams handed to the kernel
	Errors     int        // datagrams that were dropped, including Stalled and TooBig
	Stalled    int        // dropped because the send buffer stayed full
	GSORefused int        // runs that the kernel refused to segment; sent one by one
	TooBig     []TooBig   // one per destination; valid until the next Add
	LastError  unix.Errno // the last reason for a drop, or 0
}

// TooBig describes a datagram that exceeded the path MTU.
type TooBig struct {
	To   netip.AddrPort
	Size int // UDP payload bytes of the datagram
	MTU  int // IP-level MTU in bytes as the kernel knows it; 0: unknown
}

// NewSender makes a Sender that hands up to slots runs to one system call;
// slots < 1 is taken as 1.
func (s *Socket) NewSender(slots int) *Sender {
	if s.out != nil {
		s = s.out
	}
	return s.newSender(max(slots, 1), s.granted.GSO)
}

// NewFragmentingSender is like NewSender, but datagrams that do not fit the path are cut into IP fragments. It is for receivers that
// cannot be told to use a smaller size. Only the sockets of a group with a Light can do that; others return an ordinary Sender.
func (s *Socket) NewFragmentingSender(slots int) *Sender {
	if s.loose != nil {
		s = s.loose
	}
	return s.NewSender(slots)
}

func (s *Socket) newSender(n int, gso bool) *Sender {
	x := &Sender{sock: s, gso: gso, slots: newSlots(n), notes: make([]note, n)}
	x.try = x.tryFD
	x.room = func(fd uintptr) { poll(int(fd), unix.POLLOUT, x.timeout) }
	x.ask = x.askFD
	return x
}

// Add queues data for to, cut into datagrams of segment bytes, the last of
// which may be shorter; segment 0 or ≥ len(data) makes one datagram. data is
// not copied and must stay as it is until Flush. Runs longer than the kernel
// takes are split. When all slots are full they are sent at once; the outcome
// is part of the next Flush.
func (x *Sender) Add(to netip.AddrPort, data []byte, segment int) {
	x.AddFrom(netip.Addr{}, to, data, segment)
}

// AddFrom is like Add, with one of this host's addresses as the source. If from is invalid, the kernel chooses.
func (x *Sender) AddFrom(from netip.Addr, to netip.AddrPort, data []byte, segment int) {
	if segment <= 0 || segment >= len(data) {
		x.add(from, to, data, len(data), 1)
		return
	}
	perRun := 1
	if x.gso && !x.refuses(to) {
		limit := maxRun4
		if x.sock.v6 {
			limit = maxRun6
		}
		perRun = max(min(limit/segment, maxSegments), 1)
	}
	for len(data) > 0 {
		n := min(perRun*segment, len(data))
		x.add(from, to, data[:n], min(segment, n), (n+segment-1)/segment)
		data = data[n:]
	}
}

func (x *Sender) add(from netip.Addr, to netip.AddrPort, data []byte, segment, count int) {
	if x.n == len(x.slots.hdrs) {
		x.drain()
	}
	i := x.n
	namelen := x.slots.names[i].put(to, x.sock.v6, &x.zones)
	if namelen == 0 {
		x.fail(count, unix.EAFNOSUPPORT)
		return
	}
	x.notes[i] = note{from: from, to: to, data: data, segment: segment, count: count}
	x.slots.iovs[i].Base = unsafe.SliceData(data)
	x.slots.iovs[i].SetLen(len(data))
	h := &x.slots.hdrs[i].hdr
	h.Namelen = namelen
	c, used := &x.slots.controls[i], 0
	if count > 1 {
		used = c.putSegment(uint16(segment))
	}
	if from.IsValid() {
		used = c.putSource(used, from, 0)
	} else if index := x.sock.pins.of(to.Addr()); index != 0 {
		used = c.putSource(used, unspecified(x.sock.v6), index)
	}
	h.Control = nil
	if h.SetControllen(used); used > 0 {
		h.Control = (*byte)(unsafe.Pointer(c))
	}
	x.n++
}

// Flush sends the queued runs. An error for one destination does not affect the others. If the send buffer stays full for stallLimit, Flush
// drops the rest.
func (x *Sender) Flush() Result {
	x.drain()
	r := x.result
	x.result = Result{TooBig: x.result.TooBig[:0]}
	return r
}

// drain sends all queued runs and forgets them.
func (x *Sender) drain() {
	var until time.Time // deadline, set when the buffer is first found full
	for x.head < x.n {
		switch err := x.sock.Control(x.try); {
		case err != nil: // closed
			x.abandon(unix.EBADF)
		case x.errno == unix.EAGAIN:
			if until.IsZero() {
				until = time.Now().Add(stallLimit)
			}
			x.await(until)
		case x.errno != 0:
			x.refuse(x.errno)
		}
	}
	clear(x.notes[:x.n])
	x.n, x.head = 0, 0
}

// await waits for room in the send buffer. Once until has passed, it drops the queued runs instead.
func (x *Sender) await(until time.Time) {
	x.timeout = time.Until(until)
	if x.timeout <= 0 {
		x.abandon(unix.EAGAIN)
		return
	}
	_ = x.sock.Control(x.room)
}

// Unsent returns the number of bytes in the socket's send queue. That includes the kernel's bookkeeping, which outweighs the payload of
// small datagrams.
func (x *Sender) Unsent() int {
	x.unsent = 0
	_ = x.sock.Control(x.ask) // closed: nothing is left
	return int(x.unsent)
}

func (x *Sender) askFD(fd uintptr) {
	_, _, _ = unix.RawSyscall(unix.SYS_IOCTL, fd, unix.TIOCOUTQ, uintptr(unsafe.Pointer(&x.unsent))) // SIOCOUTQ in udp(7)
}

// tryFD makes one sendmmsg call and counts the runs sent. The kernel stops at the first run that fails, and returns the error only if no
// run was sent.
func (x *Sender) tryFD(fd uintptr) {
	var n int
	n, x.errno = mmsg(unix.SYS_SENDMMSG, fd, x.slots.hdrs[x.head:x.n])
	var datagrams, bytes uint64
	for _, m := range x.notes[x.head : x.head+n] {
		datagrams += uint64(m.count)
		bytes += uint64(len(m.data))
	}
	x.head += n
	x.result.Sent += int(datagrams)
	c := &x.sock.count
	c.sendCalls.Add(1)
	c.sent.Add(datagrams)
	c.sentBytes.Add(bytes)
}

// refuse deals with the run at head, which the kernel refused.
func (x *Sender) refuse(errno unix.Errno) {
	m := &x.notes[x.head]
	x.head++
	switch {
	case errno == unix.EMSGSIZE && m.count > 1 && x.sock.fragments: // the kernel fragments only single datagrams
		x.sendPlain(m)
	case errno == unix.EMSGSIZE:
		x.tooBig(m)
	case m.count > 1 && (errno == unix.EIO || errno == unix.EINVAL):
		x.sendPlain(m)
	default:
		x.fail(m.count, errno)
	}
}

// tooBig reports a run whose datagrams exceed the path MTU.
func (x *Sender) tooBig(m *note) {
	x.fail(m.count, unix.EMSGSIZE)
	if x.reportable(m.to) {
		mtu, _ := x.sock.PathMTU(m.to) // 0 if unknown
		x.result.TooBig = append(x.result.TooBig, TooBig{To: m.to, Size: m.segment, MTU: mtu})
	}
}

// reportable reports whether the result has room for another TooBig and none for to yet.
func (x *Sender) reportable(to netip.AddrPort) bool {
	for _, t := range x.result.TooBig {
		if t.To == to {
			return false
		}
	}
	return len(x.result.TooBig) < maxTooBig
}

// sendPlain sends a run's datagrams one by one. Old kernels return EINVAL both when they cannot segment and when a segment exceeds the path
// MTU, and sending separately reveals which. EIO means that the device cannot compute checksums.
func (x *Sender) sendPlain(m *note) {
	if x.plain == nil {
		x.plain = x.sock.newSender(maxSegments, false)
	}
	x.plain.AddFrom(m.from, m.to, m.data, m.segment)
	r := x.plain.Flush()
	x.result.Sent += r.Sent
	x.result.Errors += r.Errors
	x.result.Stalled += r.Stalled
	if r.LastError != 0 {
		x.result.LastError = r.LastError
	}
	if len(r.TooBig) > 0 {
		if x.reportable(m.to) {
			x.result.TooBig = append(x.result.TooBig, r.TooBig[0])
		}
		return
	}
	x.result.GSORefused++
	x.sock.count.gsoRefused.Add(1)
	x.remember(m.to)
}

// remember disables GSO for a destination for gsoRetry.
func (x *Sender) remember(to netip.AddrPort) {
	if x.refused == nil || len(x.refused) >= maxRefusers {
		x.refused = make(map[netip.AddrPort]time.Time)
	}
	x.refused[to] = time.Now().Add(gsoRetry)
}

// refuses reports whether GSO is disabled for a destination.
func (x *Sender) refuses(to netip.AddrPort) bool {
	if len(x.refused) == 0 {
		return false
	}
	until, ok := x.refused[to]
	if ok && time.Now().After(until) {
		delete(x.refused, to)
		return false
	}
	return ok
}

// abandon drops all queued runs.
func (x *Sender) abandon(errno unix.Errno) {
	for _, m := range x.notes[x.head:x.n] {
		x.fail(m.count, errno)
	}
	x.head = x.n
}

// fail counts dropped datagrams.
func (x *Sender) fail(count int, errno unix.Errno) {
	x.result.Errors += count
	x.result.LastError = errno
	switch errno {
	case unix.EMSGSIZE:
		x.sock.count.tooBig.Add(uint64(count))
	case unix.EAGAIN:
		x.result.Stalled += count
		x.sock.count.stalled.Add(uint64(count))
	default:
		x.sock.count.sendErrors.Add(uint64(count))
	}
}

// poll waits until fd is ready for events or has an error, or until the limit
// has passed. A signal ends it early.
func poll(fd int, events int16, limit time.Duration) {
	ts := unix.NsecToTimespec(int64(limit))
	fds := [1]unix.PollFd{{Fd: int32(fd), Events: events}}
	_, _ = unix.Ppoll(fds[:], &ts, nil)
}
