package queries

import (
	"context"
	"encoding/binary"
	"net"
	"net/netip"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Server returns the server to which a diverted connection was to go. A link-local address lacks its zone.
func Server(c *net.TCPConn) (server netip.Addr, err error) {
	level, from, to := uintptr(unix.SOL_IP), 4, 8 // the address in struct sockaddr_in
	if c.LocalAddr().(*net.TCPAddr).IP.To4() == nil {
		level, from, to = unix.SOL_IPV6, 8, 24
	}
	var name [unix.SizeofSockaddrInet6]byte
	size := uint32(len(name))
	err = control(c, func(fd int) error { // IP6T_SO_ORIGINAL_DST has the same number
		_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), level, unix.SO_ORIGINAL_DST, uintptr(unsafe.Pointer(&name)), uintptr(unsafe.Pointer(&size)), 0)
		if errno != 0 {
			return os.NewSyscallError("getsockopt", errno)
		}
		return nil
	})
	if err == nil && binary.BigEndian.Uint16(name[2:]) != port { // a program has connected to the listener itself
		err = unix.ECONNREFUSED
	}
	server, _ = netip.AddrFromSlice(name[from:to])
	return server, err
}

// Dial connects a non-blocking TCP socket of the namespace to a name server, past the queue. It closes the file.
func Dial(ctx context.Context, socket *os.File, server netip.Addr) (net.Conn, error) {
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { _ = socket.SetWriteDeadline(time.Unix(1, 0)) })()
	err := control(socket, func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_MARK, markOwn) })
	if err != nil {
		return nil, err
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil, err
	}
	if late := raw.Write(func(fd uintptr) bool {
		err = unix.Connect(int(fd), sockaddr(netip.AddrPortFrom(server, port), 0)) // called again, it returns the result
		return err != unix.EINPROGRESS && err != unix.EALREADY && err != unix.EINTR
	}); late != nil {
		return nil, late
	}
	if err != nil && err != unix.EISCONN {
		return nil, os.NewSyscallError("connect", err)
	}
	return net.FileConn(socket)
}
