package host

import (
	"encoding/binary"
	"math/rand/v2"
	"net"
	"net/netip"

	"golang.org/x/net/icmp"
	"gvisor.dev/gvisor/pkg/tcpip/checksum"
)

// dialPing returns a connection that sends echo requests to an address under an identifier of its own, and reads the replies. It uses a
// ping socket (icmp(7)) if net.ipv4.ping_group_range allows that. The default excludes even root, which then gets a raw socket.
func dialPing(to netip.Addr) (net.Conn, error) {
	network, wildcard, raw := "udp4", "0.0.0.0", "ip4:1"
	if to.Is6() {
		network, wildcard, raw = "udp6", "::", "ip6:58"
	}
	if c, err := icmp.ListenPacket(network, wildcard); err == nil {
		return pingConn{c, &net.UDPAddr{IP: to.AsSlice()}}, nil
	}
	c, err := net.DialIP(raw, nil, &net.IPAddr{IP: to.AsSlice()})
	if err != nil {
		return nil, err
	}
	return rawPingConn{c, uint16(rand.Uint32())}, nil
}

// pingConn adapts a ping socket. The kernel replaces the identifier, and delivers only replies that have it.
type pingConn struct {
	*icmp.PacketConn
	to net.Addr
}

func (c pingConn) Read(b []byte) (int, error) {
	n, _, err := c.ReadFrom(b)
	return n, err
}

func (c pingConn) Write(msg []byte) (int, error) { return c.WriteTo(msg, c.to) }
func (c pingConn) RemoteAddr() net.Addr          { return c.to }

// rawPingConn does the same with a raw socket, which receives all ICMP messages from its address.
type rawPingConn struct {
	*net.IPConn
	id uint16
}

func (c rawPingConn) Read(b []byte) (int, error) {
	for {
		n, _, err := c.ReadFrom(b) // unlike Read, it strips the IPv4 header
		if err != nil || n >= echoHeader && binary.BigEndian.Uint16(b[4:]) == c.id {
			return n, err
		}
	}
}

// Write modifies msg. For IPv6 the kernel replaces the checksum.
func (c rawPingConn) Write(msg []byte) (int, error) {
	binary.BigEndian.PutUint16(msg[4:], c.id)
	binary.BigEndian.PutUint16(msg[2:], 0)
	binary.BigEndian.PutUint16(msg[2:], ^checksum.Checksum(msg, 0))
	return c.IPConn.Write(msg)
}
