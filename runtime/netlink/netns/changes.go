package netns

import (
	"encoding/binary"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
)

// recheckAfter is the interval at which Any reports true even without a notification.
const recheckAfter = time.Minute

// HostChanges reports whether the host's links or addresses may have changed (rtnetlink(7)). Listing them periodically would be the largest
// cost of an idle daemon. A HostChanges belongs to one goroutine.
type HostChanges struct {
	fd      int // -1 if notifications are unavailable
	checked time.Time
	head    [64]byte // start of a message; the rest is discarded
}

// WatchHost subscribes to changes in the calling thread's network namespace, until Close. If that fails, Any always reports true.
func WatchHost() *HostChanges {
	h := &HostChanges{fd: -1}
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return h
	}
	groups := uint32(unix.RTMGRP_LINK | unix.RTMGRP_IPV4_IFADDR | unix.RTMGRP_IPV6_IFADDR)
	if unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: groups}) != nil {
		_ = unix.Close(fd)
		return h
	}
	h.fd = fd
	return h
}

// Any reports whether the caller should list the links and addresses again. It ignores notifications about container ports. An overflow of
// the queue counts as a change.
func (h *HostChanges) Any(now time.Time) bool {
	changed := h.fd < 0
	for h.fd >= 0 {
		// The read never blocks. A raw system call avoids waking the Go scheduler's monitor, see package ticker.
		n, _, errno := unix.RawSyscall(unix.SYS_READ, uintptr(h.fd), uintptr(unsafe.Pointer(&h.head[0])), uintptr(len(h.head)))
		if errno == unix.EAGAIN {
			break
		}
		if errno == 0 && aboutPort(h.head[:n]) {
			continue
		}
		changed = true
		if errno != 0 && errno != unix.ENOBUFS && errno != unix.EINTR {
			h.Close()
		}
	}
	if !changed && now.Sub(h.checked) < recheckAfter {
		return false
	}
	h.checked = now
	return true
}

// Close ends the subscription. Any reports true from then on. Close may be called more than once.
func (h *HostChanges) Close() {
	if h.fd >= 0 {
		_ = unix.Close(h.fd)
		h.fd = -1
	}
}

// aboutPort reports whether a message is about a container's port, which has no addresses. The kernel sends the name as the first
// attribute.
func aboutPort(m []byte) bool {
	const name = unix.SizeofNlMsghdr + unix.SizeofIfInfomsg + unix.SizeofRtAttr
	if len(m) < name+len(runtime.PortPrefix) {
		return false
	}
	kind, first := binary.NativeEndian.Uint16(m[4:]), binary.NativeEndian.Uint16(m[name-2:])
	return (kind == unix.RTM_NEWLINK || kind == unix.RTM_DELLINK) && first == unix.IFLA_IFNAME &&
		string(m[name:name+len(runtime.PortPrefix)]) == runtime.PortPrefix
}

// Watch is WatchHost for this namespace.
func (s *NS) Watch() *HostChanges {
	changes := &HostChanges{fd: -1} // the result if the namespace cannot be entered
	_ = s.Do(func() error { changes = WatchHost(); return nil })
	return changes
}

// WatchBuffer is the receive buffer of sockets that read notifications, in bytes. The kernel reports an overflow as ENOBUFS.
const WatchBuffer = 1 << 20
