package lab

import (
	"errors"
	"net"
	goruntime "runtime"
	"strings"
	"syscall"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// Dialer returns a dialer for TCP and UDP whose sockets are in the namespace. Unlike Do, it needs no thread for each call, so thousands
// can wait at once. Addresses and zones must be numeric.
func (n *NS) Dialer() *net.Dialer {
	return &net.Dialer{Control: func(network, _ string, raw syscall.RawConn) error {
		inside, err := n.socket(network)
		if err != nil {
			return err
		}
		defer unix.Close(inside)
		closed := raw.Control(func(fd uintptr) { err = unix.Dup3(inside, int(fd), unix.O_CLOEXEC) })
		return errors.Join(closed, err)
	}}
}

// socket opens a socket for "tcp4", "tcp6", "udp4" or "udp6" in the namespace.
func (n *NS) socket(network string) (int, error) {
	family := unix.AF_INET
	if strings.HasSuffix(network, "6") {
		family = unix.AF_INET6
	}
	kind := unix.SOCK_STREAM
	if strings.HasPrefix(network, "udp") {
		kind = unix.SOCK_DGRAM
	}
	goruntime.LockOSThread()
	defer goruntime.UnlockOSThread()
	home, err := netns.GetFromPath("/proc/thread-self/ns/net")
	if err != nil {
		return 0, err
	}
	defer home.Close()
	if err := unix.Setns(int(n.net.Fd()), unix.CLONE_NEWNET); err != nil {
		return 0, err
	}
	fd, err := unix.Socket(family, kind|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err := netns.Set(home); err != nil {
		panic("lab: a thread cannot return to its network namespace: " + err.Error())
	}
	return fd, err
}
