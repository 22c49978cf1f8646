package fair

import (
	"encoding/binary"
	"net"
	"net/netip"

	"golang.org/x/sys/unix"
)

// source is a user or an address. The zero value stands for all clients on loopback whose user is unknown.
type source struct {
	addr   netip.Addr
	isUser bool
	uid    uint32
}

func sourceOf(c net.Conn) source {
	remote, _ := c.RemoteAddr().(*net.TCPAddr)
	from := remote.AddrPort()
	if _, ofKernel := c.(*net.TCPConn); ofKernel {
		local, _ := c.LocalAddr().(*net.TCPAddr)
		if uid, ok := owner(from, local.AddrPort()); ok {
			return source{isUser: true, uid: uid}
		}
	}
	if from.Addr().IsLoopback() {
		return source{}
	}
	return source{addr: from.Addr().Unmap()}
}

// The request and the reply of sock_diag(7) for TCP: struct inet_diag_req_v2 and struct inet_diag_msg, each behind its netlink header.
type (
	socketID struct {
		Port, PeerPort [2]byte
		Addr, PeerAddr [16]byte
		Interface      uint32
		Cookie         uint64
	}
	diagRequest struct {
		Header                 unix.NlMsghdr
		Family, Protocol, _, _ uint8
		States                 uint32
		ID                     socketID
	}
	diagReply struct {
		Header              unix.NlMsghdr
		_                   uint32
		ID                  socketID
		_, _, _, UID, Inode uint32
	}
)

// owner returns the user whose TCP socket in this network namespace is connected from one address to another. It needs no privileges.
func owner(from, to netip.AddrPort) (uid uint32, ok bool) {
	const noCookie = 1<<64 - 1
	q := diagRequest{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, ID: socketID{Cookie: noCookie}}
	q.Header = unix.NlMsghdr{Len: uint32(binary.Size(q)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	if from.Addr().Unmap().Is4() {
		q.Family = unix.AF_INET
	}
	binary.BigEndian.PutUint16(q.ID.Port[:], from.Port())
	binary.BigEndian.PutUint16(q.ID.PeerPort[:], to.Port())
	copy(q.ID.Addr[:], from.Addr().Unmap().AsSlice())
	copy(q.ID.PeerAddr[:], to.Addr().Unmap().AsSlice())

	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0, false
	}
	defer unix.Close(fd)
	request, _ := binary.Append(nil, binary.NativeEndian, q) // cannot fail
	if _, err := unix.Write(fd, request); err != nil {
		return 0, false
	}
	var r diagReply
	buf := make([]byte, binary.Size(r))
	if n, _ := unix.Read(fd, buf); n < len(buf) { // the kernel has answered during the write
		return 0, false
	}
	_, _ = binary.Decode(buf, binary.NativeEndian, &r) // cannot fail
	// Without such a connection the kernel may describe a listener. A socket that its program has closed has no inode and no owner.
	return r.UID, r.Header.Type == unix.SOCK_DIAG_BY_FAMILY && r.ID.PeerPort == q.ID.PeerPort && r.Inode != 0
}
