package keeper

import (
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/queries"
)

const (
	// stallTime is how long a query may stay unread before the daemon counts as stalled. It is shorter than the first retry of common resolvers.
	stallTime = 2 * time.Second
	// lookPause is the pause between two looks at the queues, and so the delay of queries during a stall.
	lookPause = 100 * time.Millisecond
	// readTime is how long the keeper reads a stalled queue before it leaves it to the daemon again.
	readTime = 10 * time.Millisecond
)

// A standby reads the queues that a running daemon leaves unread.
type standby struct {
	epoll int

	mu     sync.Mutex
	queues map[int]*watched // by the descriptor of their socket
}

// watched is an item of the kind Queries.
type watched struct {
	Item
	oldest uint32    // the number of the oldest packet at the last look
	since  time.Time // when that was first seen
	next   uint32    // the packet after those that the keeper has read. If it is the oldest, the daemon has read none since
}

// startStandby returns a standby that runs until the process ends.
func startStandby() (*standby, error) {
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	s := &standby{epoll: epoll, queues: map[int]*watched{}}
	go s.run()
	return s, nil
}

// add watches an item, if it is a queue.
func (s *standby) add(it Item) {
	if it.Kind != Queries || len(it.FDs) <= queries.Socket {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	fd := it.FDs[queries.Socket]
	s.queues[fd] = &watched{Item: it}
	_ = unix.EpollCtl(s.epoll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(fd)}) // after a failure, queries wait
}

// remove undoes add. Afterwards the standby has no copy of the item's descriptors.
func (s *standby) remove(it Item) {
	if it.Kind != Queries || len(it.FDs) <= queries.Socket {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	fd := it.FDs[queries.Socket]
	delete(s.queues, fd)
	_ = unix.EpollCtl(s.epoll, unix.EPOLL_CTL_DEL, fd, nil) // fails if add has
}

// run looks at the queues whenever one has a message. It sleeps while none has.
func (s *standby) run() {
	events := make([]unix.EpollEvent, closersAtOnce)
	for {
		n, _ := unix.EpollWait(s.epoll, events, -1) // a signal may interrupt it
		s.look(events[:max(n, 0)])
		time.Sleep(lookPause)
	}
}

// look reads those of the ready queues that are stalled.
func (s *standby) look(ready []unix.EpollEvent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var stalled []*watched
	now := time.Now()
	for _, event := range ready {
		if w := s.queues[int(event.Fd)]; w != nil && w.isStalled(now) {
			stalled = append(stalled, w)
		}
	}
	inParallel(stalled, (*watched).read)
}

// isStalled reports whether the oldest packet has waited for stallTime, or since the last look while a stall lasts.
func (w *watched) isStalled(now time.Time) bool {
	oldest, waits := queries.Peek(w.FDs[queries.Socket])
	if !waits {
		return false
	}
	if oldest != w.oldest || w.since.IsZero() {
		w.oldest = oldest
		w.since = now
		return false
	}
	return now.Sub(w.since) >= stallTime || oldest == w.next && oldest != 0
}

// read treats the waiting queries as if the daemon were down. It uses copies of the descriptors, because the runtime's poller would wake
// the keeper for each packet while they are open as files.
func (w *watched) read() {
	h := &holder{Item: w.Item}
	defer h.close()
	for _, fd := range w.FDs {
		dup, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return
		}
		h.files = append(h.files, os.NewFile(uintptr(dup), "kept"))
	}
	h.read(0)
	time.Sleep(readTime)
	h.putBack()
	if h.queue != nil {
		w.next = h.queue.Next()
	}
}
