package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/ticker"
)

// A goroutine that is blocked in a read needs an 8 KB stack, yet a connection may carry only two messages a minute. Idle connections are
// therefore parked: one goroutine waits for all of them with epoll(7), and starts a reader for each that becomes readable.
//
//	         nothing left to read
//	reading ──────────────────────► parked
//	   ▲    readable, closing, silent  │
//	   └───────────────────────────────┘

const (
	// lingerData is how long a reader waits for the next message of a data session before it parks the connection.
	lingerData = time.Second
	// readyAtOnce is the number of events fetched by one epoll call.
	readyAtOnce = 32
)

// poller is the epoll instance that holds the parked connections.
type poller struct {
	epoll *os.File
	fd    syscall.RawConn // of epoll
}

func newPoller() (poller, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return poller{}, os.NewSyscallError("epoll_create1", err)
	}
	if err := unix.SetNonblock(fd, true); err != nil { // lets the runtime's poller wait for it
		_ = unix.Close(fd)
		return poller{}, err
	}
	f := os.NewFile(uintptr(fd), "epoll")
	raw, err := f.SyscallConn()
	if err != nil {
		_ = f.Close()
		return poller{}, err
	}
	return poller{epoll: f, fd: raw}, nil
}

// watch wakes parked connections that become readable, until ctx ends. It also starts the timer that sends heartbeats and ends idle
// connections, which is accurate to an eighth of those intervals.
func (t *Transport) watch(ctx context.Context) {
	defer t.stopParking()
	stop := context.AfterFunc(ctx, func() { _ = t.poller.epoll.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	every := min(t.limits.Idle, t.limits.Heartbeat) / 8
	if every > time.Second {
		every = every.Truncate(time.Second) // to coincide with the daemon's other periodic work
	}
	t.spawn(func() {
		for now := range ticker.Every(ctx, every) {
			t.checkTimers(now, every)
		}
	})
	for ctx.Err() == nil {
		if err := t.poller.wait(t.wakeConn); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			t.cfg.Log.Error("cannot poll the control connections", "err", err)
			return
		}
	}
}

// stopParking gives every connection its own reading goroutine from now on.
func (t *Transport) stopParking() {
	_ = t.poller.epoll.Close()
	for _, c := range t.all() {
		t.wakeConn(c.id)
	}
}

// wait waits for readable connections and calls ready with the ID of each.
func (r *poller) wait(ready func(id uint64)) error {
	var failed error
	err := r.fd.Read(func(fd uintptr) bool {
		var events [readyAtOnce]unix.EpollEvent
		// The call does not block, so it bypasses the scheduler; see package ticker.
		n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, fd, uintptr(unsafe.Pointer(&events[0])), readyAtOnce, 0, 0, 0)
		if errno == unix.EINTR {
			return true
		}
		if errno != 0 {
			failed = os.NewSyscallError("epoll_wait", errno)
			return true
		}
		for _, e := range events[:n] {
			ready(uint64(uint32(e.Fd)) | uint64(uint32(e.Pad))<<32)
		}
		return n != 0
	})
	return cmp.Or(err, failed)
}

// arm makes wait report the connection once, as soon as it is readable.
func (r *poller) arm(c *Conn) error {
	raw, err := c.tcp.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) {
		e := unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLRDHUP | unix.EPOLLONESHOT, Fd: int32(c.id), Pad: int32(c.id >> 32)}
		op := unix.EPOLL_CTL_MOD
		if !c.armed {
			op, c.armed = unix.EPOLL_CTL_ADD, true
		}
		failed = r.control(op, int(fd), &e)
	})
	return cmp.Or(err, failed)
}

func (r *poller) control(op, of int, e *unix.EpollEvent) error {
	var failed error
	err := r.fd.Control(func(fd uintptr) { failed = unix.EpollCtl(int(fd), op, of, e) })
	return cmp.Or(err, os.NewSyscallError("epoll_ctl", failed))
}

// wakeConn starts a reader for the connection if it is parked.
func (t *Transport) wakeConn(id uint64) {
	if c := t.conn(id); c != nil {
		c.mu.Lock()
		c.wake()
		c.mu.Unlock()
	}
}

// checkTimers sends due heartbeats and ends connections that have timed out.
func (t *Transport) checkTimers(now time.Time, every time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.conns {
		if c.unacked() {
			c.fail(errUnacked)
			continue
		}
		c.sendHeartbeat(now, t.limits.Heartbeat-every)
		c.mu.Lock()
		if c.parked && now.Sub(c.parkedAt) >= t.limits.Idle {
			c.parked = false
			t.spawn(func() { c.end(errSilent) })
		}
		c.mu.Unlock()
	}
}

// park hands the connection to the poller. If it returns false, the caller must keep reading.
func (c *Conn) park() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing || c.ended {
		return false
	}
	c.parked, c.parkedAt = true, time.Now()
	if c.tr.poller.arm(c) != nil { // the socket is closed, or watch has ended
		c.parked = false
	}
	return c.parked
}

// wake starts a reader if the connection is parked. The caller holds mu.
func (c *Conn) wake() {
	if c.parked {
		c.parked = false
		c.tr.spawn(c.runReader)
	}
}

// A firewall that drops a connection notifies neither end. TCP keepalive probes detect this: they get an idle connection acknowledged every
// few seconds without waking either daemon. checkTimers ends a connection on which nothing was acknowledged for Limits.Unacked.
//
// A kernel also acknowledges for a daemon that is busy or suspended. TCP_USER_TIMEOUT is not used, because it would end such a connection
// once its window is full.

var errUnacked = fmt.Errorf("nothing sent to the peer is acknowledged any more: %w", os.ErrDeadlineExceeded)

// keepAlive enables TCP keepalive probes. Probes are repeated each second, so that a lossy link lets one through.
func keepAlive(tcp *net.TCPConn, unacked time.Duration) {
	const enough = 100 // so that the kernel does not give up first
	// If this fails, Limits.Idle ends a dead connection.
	_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: max(unacked*3/10, time.Second), Interval: time.Second, Count: enough})
}

// unacked reports whether the kernel is retransmitting data or probes and has had no acknowledgement for Limits.Unacked.
func (c *Conn) unacked() bool {
	raw, err := c.tcp.SyscallConn()
	if err != nil {
		return false
	}
	var info unix.TCPInfo // stays zero if the call fails
	_ = raw.Control(func(fd uintptr) {
		size := uint32(unix.SizeofTCPInfo)
		// The call does not block, so it bypasses the scheduler; see package ticker.
		_, _, _ = unix.RawSyscall6(unix.SYS_GETSOCKOPT, fd, unix.IPPROTO_TCP, unix.TCP_INFO, uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	})
	return unanswered(&info, c.tr.limits.Unacked)
}

// unanswered implements unacked on the kernel's counters. A single outstanding probe does not count: probes of a full window become rare,
// and the answer may be in flight.
func unanswered(info *unix.TCPInfo, limit time.Duration) bool {
	heard := time.Duration(min(info.Last_ack_recv, info.Last_data_recv)) * time.Millisecond
	return heard >= limit && (info.Retransmits > 0 || info.Probes > 1)
}
