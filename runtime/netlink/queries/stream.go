package queries

import (
	"context"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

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

// ServerOf returns the server that a connection was for before it was diverted to a listener of Listen.
func ServerOf(c *net.TCPConn) (server netip.Addr, err error) {
	err = control(c, func(fd int) error { // the results' types have room for a socket address
		if c.LocalAddr().(*net.TCPAddr).IP.To4() != nil {
			got, err := unix.GetsockoptIPv6Mreq(fd, unix.SOL_IP, unix.SO_ORIGINAL_DST)
			server = netip.AddrFrom4([4]byte(got.Multiaddr[4:]))
			return err
		}
		got, err := unix.GetsockoptIPv6MTUInfo(fd, unix.SOL_IPV6, unix.SO_ORIGINAL_DST)
		server = netip.AddrFrom16(got.Addr.Addr)
		return err
	})
	return server, os.NewSyscallError("getsockopt", err)
}
