package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"
)

// portAttempts is the number of ephemeral ports tried to find one that is free for both UDP and TCP.
const portAttempts = 8

// Listen opens n UDP sockets and one TCP listener on an address of the host. Port 0 picks one port for all of them. The kernel spreads
// clients over the UDP sockets. If another server has bound the port on all addresses with address reuse, these UDP sockets still get the
// queries for this address. The caller must close the sockets.
//
// If devices are given, Listen opens a set of sockets for each and binds them to it. They receive what arrives on that device and
// answer through it regardless of the routing table, on-link if there is no route to the client. The sockets for the device "" receive
// everything else. The host need not have the address yet, so a caller can listen first and no early client is refused.
func Listen(ctx context.Context, at netip.AddrPort, n int, devices ...string) (packets []net.PacketConn, streams []net.Listener, err error) {
	if len(devices) == 0 {
		devices = []string{""}
	}
	for range portAttempts {
		packets, streams, err = listen(ctx, at, n, devices)
		if at.Port() != 0 || !errors.Is(err, syscall.EADDRINUSE) {
			break
		}
	}
	if err != nil {
		return nil, nil, fmt.Errorf("listen for names: %w", err)
	}
	return packets, streams, nil
}

func listen(ctx context.Context, at netip.AddrPort, n int, devices []string) (packets []net.PacketConn, streams []net.Listener, err error) {
	defer func() {
		if err != nil {
			CloseAll(packets, streams)
		}
	}()
	for _, d := range devices {
		for range n {
			c, err := listenConfig(d, true).ListenPacket(ctx, "udp", at.String())
			if err != nil {
				return packets, streams, err
			}
			packets = append(packets, c)
			at = netip.AddrPortFrom(at.Addr(), c.LocalAddr().(*net.UDPAddr).AddrPort().Port())
		}
		l, err := listenConfig(d, len(devices) > 1 || d != "").Listen(ctx, "tcp", at.String()) // a single TCP listener needs no port reuse
		if err != nil {
			return packets, streams, err
		}
		streams = append(streams, l)
	}
	return packets, streams, nil
}

// CloseAll closes sockets that were opened for a Server.
func CloseAll(packets []net.PacketConn, streams []net.Listener) {
	for _, c := range packets {
		_ = c.Close()
	}
	for _, l := range streams {
		_ = l.Close()
	}
}

// listenConfig returns the options of sockets that are bound to device, unless that is "", and may share their port.
func listenConfig(device string, shared bool) *net.ListenConfig {
	return &net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		var set []error
		err := c.Control(func(fd uintptr) {
			enable := func(level, option int) { set = append(set, unix.SetsockoptInt(int(fd), level, option, 1)) }
			_ = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_FREEBIND, 1) // may fail on an IPv6 socket
			enable(unix.SOL_SOCKET, unix.SO_REUSEADDR)
			if shared {
				enable(unix.SOL_SOCKET, unix.SO_REUSEPORT)
				_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, 1<<20) // for bursts; the kernel caps the size
			}
			if device != "" {
				set = append(set, unix.BindToDevice(int(fd), device))
			}
		})
		return errors.Join(append(set, err)...)
	}}
}

// wantDestination makes the kernel report each packet's destination address, so that the answer can use it as its source.
func wantDestination(c *net.UDPConn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var set error
	err = raw.Control(func(fd uintptr) {
		set = unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_RECVPKTINFO, 1)
		if v4 := unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_PKTINFO, 1); v4 == nil {
			set = nil
		}
	})
	return errors.Join(err, set)
}

// unbound reports whether socket is a kernel socket that is not bound to a device.
func unbound(socket any) bool {
	s, ok := socket.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return false
	}
	var device string
	failed := raw.Control(func(fd uintptr) { device, err = unix.GetsockoptString(int(fd), unix.SOL_SOCKET, unix.SO_BINDTODEVICE) })
	return failed != nil || err != nil || device == ""
}

// port wraps a packet socket. On a kernel UDP socket it allocates nothing per packet and answers from the address that was queried.
type port struct {
	conn net.PacketConn
	udp  *net.UDPConn
	oob  []byte // buffer for the destination address; nil if the socket has only one
}

// sender is the source of a packet. It is valid until the next read.
type sender struct {
	addr netip.AddrPort
	any  net.Addr // set for sockets other than *net.UDPConn
	oob  []byte
}

func newPort(c net.PacketConn) *port {
	p := &port{conn: c}
	p.udp, _ = c.(*net.UDPConn)
	if at, ok := c.LocalAddr().(*net.UDPAddr); ok && p.udp != nil && at.IP.IsUnspecified() && wantDestination(p.udp) == nil {
		p.oob = make([]byte, 128)
	}
	return p
}

func (p *port) read(buf []byte) (int, sender, error) {
	if p.udp == nil {
		n, from, err := p.conn.ReadFrom(buf)
		return n, sender{any: from}, err
	}
	if p.oob == nil {
		n, from, err := p.udp.ReadFromUDPAddrPort(buf)
		return n, sender{addr: from}, err
	}
	n, oobn, _, from, err := p.udp.ReadMsgUDPAddrPort(buf, p.oob)
	return n, sender{addr: from, oob: p.oob[:oobn]}, err
}

// write sends an answer, unless it is nil. A send error is treated like packet loss.
func (p *port) write(msg []byte, to sender) {
	switch {
	case msg == nil:
	case p.udp == nil:
		_, _ = p.conn.WriteTo(msg, to.any)
	case len(to.oob) > 0:
		_, _, _ = p.udp.WriteMsgUDPAddrPort(msg, to.oob, to.addr)
	default:
		_, _ = p.udp.WriteToUDPAddrPort(msg, to.addr)
	}
}

// keep returns a copy that stays valid after the next read.
func (s sender) keep() sender {
	s.oob = append([]byte(nil), s.oob...)
	return s
}

func (s sender) ip() netip.Addr {
	if s.any != nil {
		return addrOf(s.any)
	}
	return s.addr.Addr().Unmap()
}
