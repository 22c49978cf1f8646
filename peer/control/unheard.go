package control

import (
	"fmt"
	"net"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A firewall that drops a connection tells neither end. The kernels find out: keepalive probes have a quiet connection acknowledged every
// few seconds, and wake no daemon. lookAround ends a connection on which nothing was acknowledged for Limits.Unheard.
//
// A kernel acknowledges also for a daemon that is busy or does not run. TCP_USER_TIMEOUT would end such a connection once its window is full.

var errUnheard = fmt.Errorf("nothing sent to the peer is acknowledged any more: %w", os.ErrDeadlineExceeded)

// keepAlive enables TCP keepalive probes. Probes are repeated each second, so that a lossy link lets one through.
func keepAlive(tcp *net.TCPConn, unheard time.Duration) {
	const enough = 100 // for the kernel not to give up first
	// Without probes Limits.Idle ends the connection.
	_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: max(unheard*3/10, time.Second), Interval: time.Second, Count: enough})
}

// unheard reports whether the kernel has repeated data or probes, and has got no acknowledgement for Limits.Unheard.
func (c *Conn) unheard() bool {
	raw, err := c.tcp.SyscallConn()
	if err != nil {
		return false
	}
	var info unix.TCPInfo // stays zero if the call fails
	_ = raw.Control(func(fd uintptr) {
		size := uint32(unix.SizeofTCPInfo)
		// It does not wait, so Go's scheduler is not told of it, see package ticker.
		_, _, _ = unix.RawSyscall6(unix.SYS_GETSOCKOPT, fd, unix.IPPROTO_TCP, unix.TCP_INFO, uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	})
	return unanswered(&info, c.tr.limits.Unheard)
}

// unanswered is unheard for the kernel's counters. Probes of a full window become rare, but each is answered: one alone may be on its way.
func unanswered(info *unix.TCPInfo, limit time.Duration) bool {
	heard := time.Duration(min(info.Last_ack_recv, info.Last_data_recv)) * time.Millisecond
	return heard >= limit && (info.Retransmits > 0 || info.Probes > 1)
}
