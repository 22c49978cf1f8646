package datapath

import (
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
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

	set     int                 // epoll(7) of all fds
	gate    *os.File            // epoll(7) of set; if nil, long waits use ppoll(2)
	inGate  syscall.RawConn     // of gate
	atGate  int                 // its descriptor
	through unix.EpollEvent     // for letThrough
	events  [32]unix.EpollEvent // for readable
	ready   func(uintptr) bool
	found   int // result of ready's last poll

	Emptied atomic.Uint64 // counts the worker's turns that left all local ports empty
}

func newWaiter() (*waiter, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("eventfd: %w", err)
	}
	w := &waiter{event: os.NewFile(uintptr(fd), "eventfd"), fds: []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}}
	w.ready = func(uintptr) bool {
		w.found = w.look()
		return w.found != 0
	}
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

// readable returns the readable descriptors in one system call. The Fd of each event is an index into fds, where 0 is the eventfd. ok is
// false if epoll is not available.
func (w *waiter) readable() (list []unix.EpollEvent, ok bool) {
	if w.gate == nil {
		return nil, false
	}
	n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(w.set), uintptr(unsafe.Pointer(&w.events[0])), uintptr(len(w.events)), 0, 0, 0)
	if errno != 0 {
		return nil, false
	}
	return w.events[:n], true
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

// wait blocks until a descriptor is readable or has an error, or until wake is called. It may return spuriously.
func (w *waiter) wait() {
	if w.gate != nil && w.setGate(unix.EPOLLIN) {
		err := w.inGate.Read(w.ready)
		w.setGate(0)
		if err == nil {
			w.woken(w.found)
			return
		}
	}
	n, _ := unix.Ppoll(w.fds, nil, nil)
	w.woken(n)
}

// look returns the number of readable descriptors, or -1 on error. It bypasses Go's scheduler, to avoid waking the monitor thread.
func (w *waiter) look() int {
	n, errno := w.poll(0)
	if errno != 0 {
		return -1
	}
	return n
}

// shortPoll is like wait, but returns false after limit. Under traffic, a worker sleeps thousands of times a second for less than 0.1 ms.
// If Go's scheduler knew, it would hand off the worker's processor each time, and its monitor thread would compete with the applications.
// So the call bypasses the scheduler. A signal, such as the garbage collector's, still ends it.
func (w *waiter) shortPoll(limit time.Duration) bool {
	n, errno := w.poll(limit)
	if errno != 0 {
		return errno == unix.EINTR
	}
	w.woken(n)
	return n > 0
}

// poll calls ppoll(2), bypassing Go's scheduler.
func (w *waiter) poll(limit time.Duration) (int, unix.Errno) {
	until := unix.NsecToTimespec(int64(limit))
	n, _, errno := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&w.fds[0])), uintptr(len(w.fds)),
		uintptr(unsafe.Pointer(&until)), 0, 0, 0)
	return int(n), errno
}

// woken resets the eventfd if it is among the n readable descriptors.
func (w *waiter) woken(n int) {
	if n > 0 && w.fds[0].Revents != 0 {
		var count [8]byte
		_, _, _ = unix.RawSyscall(unix.SYS_READ, uintptr(w.fds[0].Fd), uintptr(unsafe.Pointer(&count[0])), uintptr(len(count)))
	}
}

// wake ends the current wait, or else the next one.
func (w *waiter) wake() { _, _ = w.event.Write([]byte{1, 0, 0, 0, 0, 0, 0, 0}) }
