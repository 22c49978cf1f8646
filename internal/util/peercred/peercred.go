package peercred

import (
	"errors"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

var errNotUnix = errors.New("not a unix socket")

// Of returns the credentials of a connection's peer. It fails unless conn is a *net.UnixConn. The Pid is 0 if the process is not visible in
// the caller's PID namespace.
func Of(conn net.Conn) (peer *unix.Ucred, err error) {
	socket, ok := conn.(*net.UnixConn)
	if !ok {
		return nil, errNotUnix
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil, err
	}
	if failure := raw.Control(func(fd uintptr) { peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }); failure != nil {
		return nil, failure
	}
	if err != nil {
		return nil, os.NewSyscallError("getsockopt", err)
	}
	return peer, nil
}

// SameUser reports whether a connection's peer is known to run as this process's effective user.
func SameUser(conn net.Conn) bool {
	peer, err := Of(conn)
	return err == nil && int(peer.Uid) == os.Geteuid()
}
