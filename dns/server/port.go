package server

import (
	"net"
	"net/netip"
)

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
	if p.udp != nil {
		if at, ok := p.udp.LocalAddr().(*net.UDPAddr); ok && at.IP.IsUnspecified() && wantDestination(p.udp) == nil {
			p.oob = make([]byte, 128)
		}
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

// write sends an answer. A send error is treated like packet loss.
func (p *port) write(msg []byte, to sender) {
	switch {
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
		if ap, err := netip.ParseAddrPort(s.any.String()); err == nil {
			return ap.Addr().Unmap()
		}
	}
	return s.addr.Addr().Unmap()
}
