package control

import (
	"context"
	"fmt"
	"net"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/ticker"
)

// watch sends heartbeats and ends unacknowledged connections until ctx ends. It is accurate to an eighth of Limits.Heartbeat.
func (t *Transport) watch(ctx context.Context) {
	every := min(t.limits.Idle, t.limits.Heartbeat) / 8
	for now := range ticker.Every(ctx, every) {
		t.checkTimers(now, every)
	}
}

// checkTimers sends due heartbeats and ends unacknowledged connections.
func (t *Transport) checkTimers(now time.Time, every time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.conns {
		if c.unacked() {
			c.fail(errUnacked)
			continue
		}
		c.sendHeartbeat(now, t.limits.Heartbeat-every)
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
