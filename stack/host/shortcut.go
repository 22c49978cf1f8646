package host

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/ports"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"

	"weave.example/weave/internal/util/wait"
)

// Shortcuts provides sockets in the network namespaces of local containers, for connections that bypass the switch and the stack.
// Implementations must be safe for concurrent use.
type Shortcuts interface {
	// Socket returns an unconnected TCP socket in the namespace that has the address, or nil if none is available. The socket may be bound
	// to a non-local address. Its connection must end when the context does.
	Socket(at netip.Addr) (*os.File, context.Context)
	// Permits applies the policy to a frame's headers, as the switch would. size is the frame's full length.
	Permits(frame []byte, size int) bool
}

// shortcut is a connection to a container that bypasses the switch. The container sees the Host's address as its source.
type shortcut struct {
	*net.TCPConn
	h      *Host
	until  context.Context // ends with the container
	held   ports.Reservation
	to, of segments // headers to the container, and of its replies
}

// dialPublished is the Dialer for published ports.
func (h *Host) dialPublished(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	if network == "tcp" && h.shortcuts != nil {
		if s, err := h.dialShortcut(ctx, to); s != nil || err != nil {
			return s, err
		}
	}
	return h.Dial(ctx, network, to)
}

// dialShortcut connects by a shortcut. It returns nil and no error if the caller should use the stack instead. If the policy forbids the
// connection, it fails when ctx ends, as it would through the stack.
func (h *Host) dialShortcut(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	if h.usable(ctx, to) != nil {
		return nil, nil
	}
	file, until := h.shortcuts.Socket(to.Addr())
	if file == nil {
		return nil, nil
	}
	defer file.Close()
	s := &shortcut{h: h, until: until}
	from := h.reserve(&s.held, to)
	if !from.IsValid() {
		return nil, nil
	}
	s.to, s.of = newSegments(from, to), newSegments(to, from)
	if err := s.permitted(ctx, s.to, tcpSYN, 0, firstSYN); err != nil {
		h.stack.ReleasePort(s.held)
		return nil, fmt.Errorf("dial tcp %v: %w", to, err)
	}
	var err error
	if s.TCPConn, err = connectFrom(ctx, file, from, to); err != nil {
		h.stack.ReleasePort(s.held)
		return nil, nil
	}
	h.shortcuts.Permits(s.of.next(tcpSYN|tcpACK, 0))
	h.shortcuts.Permits(s.to.next(tcpACK, 0))
	return s, nil
}

// Shortcuts use source ports from the kernel's default ephemeral range, where programs seldom listen.
const (
	firstPort = 32768
	portCount = 28232
	portTries = 8
)

// reserve returns the source address that the stack would use, with a free port. It reserves the pair in the stack.
func (h *Host) reserve(held *ports.Reservation, to netip.AddrPort) netip.AddrPort {
	proto := protocolOf(to.Addr())
	route, terr := h.stack.FindRoute(nicID, netip.Addr{}, to.Addr(), proto, false)
	if terr != nil {
		return netip.AddrPort{}
	}
	from := route.LocalAddress()
	route.Release()
	for range portTries {
		*held = ports.Reservation{
			Networks: []tcpip.NetworkProtocolNumber{proto}, Transport: tcp.ProtocolNumber,
			Local: netip.AddrPortFrom(from, uint16(firstPort+h.lastPort.Add(1)%portCount)), Dest: to,
		}
		if _, terr := h.stack.ReservePort(h.stack.SecureRNG(), *held, nil); terr == nil {
			return held.Local
		}
	}
	return netip.AddrPort{}
}

// answerTime is the timeout for a container's kernel to accept. It does so at once unless the listen backlog is full.
const answerTime = 100 * time.Millisecond

// connectFrom binds a socket to from and connects it.
func connectFrom(ctx context.Context, file *os.File, from, to netip.AddrPort) (*net.TCPConn, error) {
	fd := int(file.Fd())
	if err := errors.Join(unix.SetNonblock(fd, true), unix.Bind(fd, sockaddr(from))); err != nil {
		return nil, err
	}
	if err := unix.Connect(fd, sockaddr(to)); err != nil && !errors.Is(err, unix.EINPROGRESS) {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	for delay := time.Millisecond; ; delay *= 2 {
		ready := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}
		if n, err := unix.Poll(ready, 0); err == nil && n > 0 {
			break
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		wait.Sleep(ctx, delay)
	}
	if code, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ERROR); err != nil || code != 0 {
		return nil, errors.Join(err, unix.Errno(uintptr(code)))
	}
	c, err := net.FileConn(file)
	if err != nil {
		return nil, err
	}
	return c.(*net.TCPConn), nil
}

func sockaddr(a netip.AddrPort) unix.Sockaddr {
	if a.Addr().Is4() {
		return &unix.SockaddrInet4{Addr: a.Addr().As4(), Port: int(a.Port())}
	}
	return &unix.SockaddrInet6{Addr: a.Addr().As16(), Port: int(a.Port())}
}
