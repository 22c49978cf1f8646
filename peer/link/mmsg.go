package link

import (
	"encoding/binary"
	"net/netip"
	"unsafe"

	"golang.org/x/sys/unix"
)

// mmsghdr is the kernel's struct mmsghdr (recvmmsg(2), sendmmsg(2)): a message
// header and the number of bytes moved. Go pads it as C does.
type mmsghdr struct {
	hdr unix.Msghdr
	len uint32
}

// slots are the arrays one call works on. Each header points at its iovec and
// its name, so the arrays never move.
type slots struct {
	hdrs     []mmsghdr
	iovs     []unix.Iovec
	names    []sockaddr
	controls []control
}

func newSlots(n int) slots {
	s := slots{
		hdrs: make([]mmsghdr, n), iovs: make([]unix.Iovec, n),
		names: make([]sockaddr, n), controls: make([]control, n),
	}
	for i := range s.hdrs {
		h := &s.hdrs[i].hdr
		h.Iov = &s.iovs[i]
		h.SetIovlen(1)
		h.Name = (*byte)(unsafe.Pointer(&s.names[i]))
	}
	return s
}

// Control messages carry the segment size beside a run (cmsg(3), udp(7)):
//
//	 0                8       12      16
//	+----------------+-------+-------+---------------+
//	| length         | level | type  | size          |   64-bit hosts
//	+----------------+-------+-------+---------------+
//
// level is SOL_UDP; type is UDP_SEGMENT with a 16-bit size when sending,
// UDP_GRO with a C int when receiving. Both are in the host's byte order.
//
// A second message, IP_PKTINFO or IPV6_PKTINFO, may carry this host's address (ip(7), ipv6(7)).
const controlLen = 64 // ≥ CmsgSpace(4) + CmsgSpace(SizeofInet6Pktinfo) on every platform

type control [controlLen / 8]uint64 // aligned as cmsghdr wants

// putSegment makes c announce segments of size bytes and returns its length.
func (c *control) putSegment(size uint16) int {
	h := (*unix.Cmsghdr)(unsafe.Pointer(c))
	h.Level, h.Type = unix.IPPROTO_UDP, unix.UDP_SEGMENT
	h.SetLen(unix.CmsgLen(2))
	b := (*[controlLen]byte)(unsafe.Pointer(c))
	binary.NativeEndian.PutUint16(b[unix.CmsgLen(0):], size)
	return unix.CmsgSpace(2)
}

// putSource appends a message to the first n bytes of c that selects the source address and the interface, and returns the new length.
// The kernel chooses for an unspecified address and for the index 0.
func (c *control) putSource(n int, from netip.Addr, index int32) int {
	b := (*[controlLen]byte)(unsafe.Pointer(c))[n:]
	h, data := (*unix.Cmsghdr)(unsafe.Pointer(&b[0])), unsafe.Pointer(&b[unix.CmsgLen(0)])
	size := unix.SizeofInet4Pktinfo
	if from.Is4() {
		h.Level, h.Type = unix.IPPROTO_IP, unix.IP_PKTINFO
		*(*unix.Inet4Pktinfo)(data) = unix.Inet4Pktinfo{Spec_dst: from.As4(), Ifindex: index}
	} else {
		h.Level, h.Type, size = unix.IPPROTO_IPV6, unix.IPV6_PKTINFO, unix.SizeofInet6Pktinfo
		*(*unix.Inet6Pktinfo)(data) = unix.Inet6Pktinfo{Addr: from.As16(), Ifindex: uint32(index)}
	}
	h.SetLen(unix.CmsgLen(size))
	return n + unix.CmsgSpace(size)
}

// destination returns the local address in the first n bytes of c, or the zero value.
func (c *control) destination(n int) netip.Addr {
	b := (*[controlLen]byte)(unsafe.Pointer(c))[:min(n, controlLen)]
	if data := findControl(b, unix.IPPROTO_IP, unix.IP_PKTINFO); len(data) >= unix.SizeofInet4Pktinfo {
		return netip.AddrFrom4([4]byte(data[unsafe.Offsetof(unix.Inet4Pktinfo{}.Spec_dst):]))
	}
	if data := findControl(b, unix.IPPROTO_IPV6, unix.IPV6_PKTINFO); len(data) >= unix.SizeofInet6Pktinfo {
		return netip.AddrFrom16([16]byte(data))
	}
	return netip.Addr{}
}

// segment returns the GRO segment size in the first n bytes of c, or 0.
func (c *control) segment(n int) int {
	b := (*[controlLen]byte)(unsafe.Pointer(c))
	return parseSegment(b[:min(n, controlLen)])
}

// parseSegment returns the GRO segment size in the control messages b, or 0.
func parseSegment(b []byte) int {
	if data := findControl(b, unix.IPPROTO_UDP, unix.UDP_GRO); len(data) >= 4 {
		return int(int32(binary.NativeEndian.Uint32(data)))
	}
	return 0
}

// findControl returns the data of the first control message of a level and kind in b, or nil.
func findControl(b []byte, level, kind int) []byte {
	head := unix.CmsgLen(0)
	for len(b) >= head {
		h := cmsgHeader(b)
		if h.len < head || h.len > len(b) {
			return nil
		}
		if h.level == level && h.kind == kind {
			return b[head:h.len]
		}
		b = b[min(unix.CmsgSpace(h.len-head), len(b)):]
	}
	return nil
}

type cmsg struct{ len, level, kind int }

// cmsgHeader reads a header without assuming alignment.
func cmsgHeader(b []byte) cmsg {
	var h unix.Cmsghdr
	copy((*[unsafe.Sizeof(h)]byte)(unsafe.Pointer(&h))[:], b)
	return cmsg{int(h.Len), int(h.Level), int(h.Type)}
}

// mmsg calls SYS_RECVMMSG or SYS_SENDMMSG on hdrs, without blocking, and retries on EINTR. It bypasses Go's scheduler, which would hand off
// the processor during a call of some tens of microseconds and wake its monitor thread thousands of times a second.
func mmsg(trap, fd uintptr, hdrs []mmsghdr) (int, unix.Errno) {
	for {
		n, _, errno := unix.RawSyscall6(trap, fd, uintptr(unsafe.Pointer(unsafe.SliceData(hdrs))),
			uintptr(len(hdrs)), unix.MSG_DONTWAIT, 0, 0)
		if errno == unix.EINTR {
			continue
		}
		if errno != 0 {
			return 0, errno
		}
		return int(n), 0
	}
}
