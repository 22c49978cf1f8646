package datapath

import (
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// pollMost limits the descriptors that one call of epoll(7) reports. The next call begins with the others.
	pollMost = 32
	// wakeIndex stands for the eventfd, which precedes the added descriptors.
	wakeIndex = -1
)

// pollable exposes its descriptor for poll(2).
type pollable interface {
	Control(f func(fd uintptr)) error
}

// waiter waits until one of several descriptors is readable. Only wake may be called from other goroutines.
//
// It has two ways to wait. A short poll blocks the thread in a raw system call, so Go's scheduler considers it busy. That is fastest, but
// only suits the gaps between the frames of a stream. A long wait parks the goroutine in Go's poller, through two nested epoll(7)
// instances. The whole process can then sleep, and a frame wakes one thread. An ordinary blocking system call would be worse: the
// scheduler's monitor wakes some fifty times before it considers the thread asleep.
//
//	descriptors ─► set ─► gate ─► Go's poller
//
// The gate is open only during long waits. Otherwise every frame that arrives while the worker is awake would also wake Go's poller.
type waiter struct {
	event *os.File // the eventfd that wake writes to
	fds   []unix.PollFd

	set     int                // epoll(7) of all fds
	gate    *os.File           // epoll(7) of set; if nil, long waits use ppoll(2)
	inGate  syscall.RawConn    // of gate
	atGate  int                // its descriptor
	through unix.EpollEvent    // for letThrough
	any     func(uintptr) bool // for inGate

	events [pollMost]unix.EpollEvent
	ready  []int // result of the last poll
	woken  bool  // wake or a signal ended the last poll

	Emptied atomic.Uint64 // counts the worker's turns that left all local ports empty
}

func newWaiter() (*waiter, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("eventfd: %w", err)
	}
	w := &waiter{event: os.NewFile(uintptr(fd), "eventfd"), fds: []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}}
	w.any = func(uintptr) bool { return len(w.poll(0)) > 0 || w.woken }
	w.openSet()
	return w, nil
}

// openSet replaces the epoll set and its gate. The old set cannot be reused: a descriptor that is closed here but open elsewhere cannot be
// removed from it.
func (w *waiter) openSet() {
	w.closeSet()
	gate, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return
	}
	_ = unix.SetNonblock(gate, true) // Go's poller accepts only non-blocking descriptors
	w.gate, w.atGate = os.NewFile(uintptr(gate), "epoll"), gate
	if w.set, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		w.set = -1
		w.closeSet()
		return
	}
	if w.inGate, err = w.gate.SyscallConn(); err != nil || unix.EpollCtl(gate, unix.EPOLL_CTL_ADD, w.set, &unix.EpollEvent{}) != nil {
		w.closeSet()
		return
	}
	w.enter(0)
}

// enter adds fds[i] to the set. If epoll rejects it, the waiter falls back to ppoll(2).
func (w *waiter) enter(i int) {
	if w.gate != nil && unix.EpollCtl(w.set, unix.EPOLL_CTL_ADD, int(w.fds[i].Fd), &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(i)}) != nil {
		w.closeSet()
	}
}

func (w *waiter) closeSet() {
	if w.gate == nil {
		return
	}
	_ = w.gate.Close()
	w.gate = nil
	if w.set >= 0 {
		_ = unix.Close(w.set)
	}
}

// setGate sets the events that the gate reports. Zero closes the gate.
func (w *waiter) setGate(events uint32) bool {
	w.through.Events = events
	_, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_CTL, uintptr(w.atGate), unix.EPOLL_CTL_MOD, uintptr(w.set), uintptr(unsafe.Pointer(&w.through)), 0, 0)
	return errno == 0
}

// clear removes all descriptors but the eventfd.
func (w *waiter) clear() {
	w.fds = w.fds[:1]
	w.openSet()
}

// add adds p to the descriptors. If p is closed later, the caller must call clear soon. A p that is already closed still takes an index.
func (w *waiter) add(p pollable) error {
	w.fds = append(w.fds, unix.PollFd{Fd: -1, Events: unix.POLLIN}) // poll(2) ignores a negative descriptor
	return p.Control(func(fd uintptr) {
		w.fds[len(w.fds)-1].Fd = int32(fd)
		w.enter(len(w.fds) - 1)
	})
}

// wait is like poll without a limit. It parks the goroutine, and may return spuriously.
func (w *waiter) wait() []int {
	if w.gate != nil && w.setGate(unix.EPOLLIN) {
		err := w.inGate.Read(w.any)
		w.setGate(0)
		if err == nil {
			return w.ready
		}
	}
	_, _ = unix.Ppoll(w.fds, nil, nil)
	return w.poll(0)
}

// look is like poll, but does not block, and leaves a wake-up for the next wait. Its caller may go to sleep without checking again why it
// was woken.
func (w *waiter) look() []int {
	w.collect(0)
	return w.ready
}

// poll returns the indexes of up to pollMost descriptors that are readable or have an error, in the order in which they were added. It
// blocks until there is one, until wake is called, or for limit. The result is valid until the next call.
//
// Under traffic, a worker sleeps thousands of times a second for less than 0.1 ms. If Go's scheduler knew, it would hand off the worker's
// processor each time, and its monitor thread would compete with the applications. So the call bypasses the scheduler. A signal, such as
// the garbage collector's, still ends it.
func (w *waiter) poll(limit time.Duration) []int {
	if w.collect(limit) {
		var count [8]byte
		_, _, _ = unix.RawSyscall(unix.SYS_READ, uintptr(w.fds[0].Fd), uintptr(unsafe.Pointer(&count[0])), uintptr(len(count)))
	}
	return w.ready
}

// collect waits like poll and sets ready and woken. It reports whether the eventfd holds a wake-up.
func (w *waiter) collect(limit time.Duration) bool {
	w.ready = w.ready[:0]
	var errno unix.Errno
	if w.gate != nil && limit%time.Millisecond == 0 { // a finer limit would need Linux 5.11
		errno = w.epoll(limit)
	} else {
		errno = w.ppoll(limit)
	}
	if w.woken = errno != 0; len(w.ready) > 0 && w.ready[0] == wakeIndex {
		w.ready, w.woken = slices.Delete(w.ready, 0, 1), true
		return true
	}
	return false
}

func (w *waiter) epoll(limit time.Duration) unix.Errno {
	n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(w.set), uintptr(unsafe.Pointer(&w.events[0])), uintptr(len(w.events)),
		uintptr(limit/time.Millisecond), 0, 0)
	if errno != 0 {
		return errno
	}
	for _, e := range w.events[:n] {
		w.ready = append(w.ready, int(e.Fd)+wakeIndex)
	}
	slices.Sort(w.ready)
	return 0
}

func (w *waiter) ppoll(limit time.Duration) unix.Errno {
	until := unix.NsecToTimespec(int64(limit))
	_, _, errno := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&w.fds[0])), uintptr(len(w.fds)),
		uintptr(unsafe.Pointer(&until)), 0, 0, 0)
	for i := 0; i < len(w.fds) && errno == 0; i++ {
		if w.fds[i].Revents != 0 {
			w.ready = append(w.ready, i+wakeIndex)
		}
	}
	return errno
}

// wake ends the current wait, or else the next one.
func (w *waiter) wake() { _, _ = w.event.Write([]byte{1, 0, 0, 0, 0, 0, 0, 0}) }
