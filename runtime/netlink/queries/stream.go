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
