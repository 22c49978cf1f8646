package netns

import (
	"encoding/binary"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
)

// lookAnyway is how long the host's addresses are believed to be the same although the
// kernel did not tell of a change.
const recheckAfter = time.Minute

// HostChanges tells whether the host's links or addresses may be others than when it
// was asked last (rtnetlink(7)): to list them all the time costs a daemon that has
// nothing to do more than anything else. It belongs to one goroutine. Where the kernel
// does not tell, they always may.
type HostChanges struct {
	fd      int // -1: the kernel does not tell
	checked time.Time
	head    [64]byte // of a message; the rest is thrown away
}

// WatchHost begins to listen in the network namespace of the calling thread; Close ends it. A kernel that does not tell is no
// error.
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

// Any reports whether to look. What the kernel tells is not read but for its being
// there, and not about a container's port; more than its queue holds is a change as well.
func (h *HostChanges) Any(now time.Time) bool {
	changed := h.fd < 0
	for h.fd >= 0 {
		// It does not wait, and an idle process need not have its scheduler's monitor woken for it, see package ticker.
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

// Close ends the listening; Any is true from then on. It may be called more than once.
func (h *HostChanges) Close() {
	if h.fd >= 0 {
		_ = unix.Close(h.fd)
		h.fd = -1
	}
}

// aboutPort tells whether a message is about the interface of an attachment, which has no addresses of the host. The kernel tells the
// name first.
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
