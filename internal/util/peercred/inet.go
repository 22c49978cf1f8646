package peercred

import (
	"encoding/binary"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// OverflowUID is the ID under which a user namespace sees all users that it does not map.
const OverflowUID = 65534

// OwnerOrRoot reports whether a TCP connection on loopback is known to come from this process's effective user or from root. Other
// addresses do not count, because programs of these users connect to them on behalf of containers and clients.
func OwnerOrRoot(from, to netip.AddrPort) bool {
	uid, ok := UserOf(from, to)
	return ok && to.Addr().IsLoopback() && isOwnerOrRoot(uid)
}

// OwnerOrRootSends is like OwnerOrRoot for the sender of a datagram, whose socket must still be open.
func OwnerOrRootSends(from, to netip.AddrPort) bool {
	r, ok := describe(unix.IPPROTO_UDP, to, from) // for UDP, the kernel finds the socket that would receive such a packet
	return ok && to.Addr().IsLoopback() && isOwnerOrRoot(r.UID)
}

func isOwnerOrRoot(uid uint32) bool {
	return uid != OverflowUID && (uid == 0 || int(uid) == os.Geteuid())
}

// The request and the reply of sock_diag(7): struct inet_diag_req_v2 and struct inet_diag_msg, each behind its netlink header.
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

// UserOf returns the user whose TCP socket in this network namespace is connected from one address to another. It needs no privileges.
func UserOf(from, to netip.AddrPort) (uid uint32, ok bool) {
	r, ok := describe(unix.IPPROTO_TCP, from, to)
	// Without such a connection the kernel may describe a listener.
	return r.UID, ok && binary.BigEndian.Uint16(r.ID.PeerPort[:]) == to.Port()
}

// describe asks the kernel for the open socket with a pair of addresses.
func describe(protocol uint8, from, to netip.AddrPort) (r diagReply, ok bool) {
	const noCookie = 1<<64 - 1
	q := diagRequest{Family: unix.AF_INET6, Protocol: protocol, ID: socketID{Cookie: noCookie}}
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
		return r, false
	}
	defer unix.Close(fd)
	request, _ := binary.Append(nil, binary.NativeEndian, q) // cannot fail
	if _, err := unix.Write(fd, request); err != nil {
		return r, false
	}
	buf := make([]byte, binary.Size(r))
	if n, _ := unix.Read(fd, buf); n < len(buf) { // the kernel has answered during the write
		return r, false
	}
	_, _ = binary.Decode(buf, binary.NativeEndian, &r) // cannot fail
	// A socket that its program has closed has no inode and no owner.
	return r, r.Header.Type == unix.SOCK_DIAG_BY_FAMILY && r.Inode != 0
}
