package rootless

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Socket is an unconnected TCP socket. It stays in the network namespace where it was created, whichever process holds it.
type Socket int

// Control implements Descriptor.
func (s Socket) Control(f func(fd uintptr)) error {
	f(uintptr(s))
	return nil
}

// MakeSockets creates n sockets in the caller's network namespace. They can bind to foreign addresses, and their packets carry mark. They
// stay open until the process exits.
func MakeSockets(n int, v6 bool, mark uint32) ([]Descriptor, error) {
	family, level, transparent := unix.AF_INET, unix.SOL_IP, unix.IP_TRANSPARENT
	if v6 {
		family, level, transparent = unix.AF_INET6, unix.SOL_IPV6, unix.IPV6_TRANSPARENT
	}
	out := make([]Descriptor, 0, n)
	for range n {
		fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, unix.IPPROTO_TCP)
		if err != nil {
			return nil, fmt.Errorf("make a socket: %w", err)
		}
		out = append(out, Socket(fd))
		for _, option := range [][3]int{{level, transparent, 1}, {unix.SOL_SOCKET, unix.SO_MARK, int(mark)}, {unix.SOL_SOCKET, unix.SO_REUSEADDR, 1}} {
			if err := unix.SetsockoptInt(fd, option[0], option[1], option[2]); err != nil {
				return nil, fmt.Errorf("set option %d of a socket: %w", option[1], err)
			}
		}
		// The host's default congestion control may pace packets, which only helps on real links.
		if err := unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno"); err != nil {
			return nil, fmt.Errorf("set a socket's congestion control: %w", err)
		}
	}
	return out, nil
}
