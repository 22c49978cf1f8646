package host

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"
)

// A udpSocket is a kernel socket that replies from the address that a client has called. Otherwise the kernel would choose among the host's
// addresses, and the client would discard the reply.
type udpSocket struct {
	*net.UDPConn
	indexAt int // offset of the interface's index in the packet information (ip(7), ipv6(7))
}

// A caller is a client of a udpSocket.
type caller struct {
	*net.UDPAddr
	called []byte // the control message with the address that it has called
}

func listenKernelUDP(at netip.AddrPort) (net.PacketConn, error) {
	level := unix.IPPROTO_IPV6
	option := unix.IPV6_RECVPKTINFO
	indexAt := net.IPv6len
	if at.Addr().Unmap().Is4() {
		level = unix.IPPROTO_IP
		option = unix.IP_PKTINFO
		indexAt = 0
	}
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) (set error) {
		err := c.Control(func(fd uintptr) { set = unix.SetsockoptInt(int(fd), level, option, 1) })
		return errors.Join(err, set)
	}}
	c, err := config.ListenPacket(context.Background(), family("udp", at.Addr()), at.String())
	if err != nil {
		return nil, err
	}
	return udpSocket{c.(*net.UDPConn), indexAt}, nil
}

// ReadFrom implements net.PacketConn. The address is a caller.
func (s udpSocket) ReadFrom(b []byte) (int, net.Addr, error) {
	control := make([]byte, unix.CmsgSpace(unix.SizeofInet6Pktinfo))
	n, size, _, from, err := s.ReadMsgUDP(b, control)
	clear(control[unix.CmsgLen(s.indexAt):][:4]) // the routes choose the reply's interface
	return n, caller{from, control[:size]}, err
}

// WriteTo implements net.PacketConn for an address from ReadFrom.
func (s udpSocket) WriteTo(b []byte, to net.Addr) (int, error) {
	c := to.(caller)
	n, _, err := s.WriteMsgUDP(b, c.called, c.UDPAddr)
	return n, err
}
