package netnstests

import (
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// callHeader is the length of a request's header: its number, its length and the length of the reply, in 32 bits each.
const callHeader = 12

// switchboard runs servers and clients in namespaces. It learns of a request's arrival even if the reply is lost.
type switchboard struct {
	last    atomic.Uint32
	callers sync.Map // the source address of each request that has arrived, by its number
}

// socketCall describes a request.
type socketCall struct {
	from      *lab.NS
	source    netip.Addr // if invalid, the kernel chooses
	transport string
	to        netip.AddrPort
	up, down  int // bytes after the header, in the request and the reply
}

// serve answers by TCP and UDP. At [::] it serves both families.
func (b *switchboard) serve(t *testing.T, n *lab.NS, at netip.AddrPort) []io.Closer {
	t.Helper()
	family := ""
	if at.Addr().Is4() {
		family = "4"
	}
	var tcp *net.TCPListener
	var udp *net.UDPConn
	eventually(t, soon, func() error { // an IPv6 address may still be tentative
		return n.Do(func() (err error) {
			if tcp, err = net.ListenTCP("tcp"+family, net.TCPAddrFromAddrPort(at)); err != nil {
				return err
			}
			udp, err = net.ListenUDP("udp"+family, net.UDPAddrFromAddrPort(at))
			return err
		})
	})
	t.Cleanup(func() {
		tcp.Close()
		udp.Close()
	})
	lab.Serve(tcp, b.answerTCP)
	go b.answerUDP(udp)
	return []io.Closer{tcp, udp}
}

func (b *switchboard) answerTCP(conn net.Conn) {
	_ = conn.SetDeadline(time.Now().Add(soon))
	header := make([]byte, callHeader)
	if _, err := io.ReadFull(conn, header); err != nil {
		return
	}
	if _, err := io.CopyN(io.Discard, conn, int64(binary.BigEndian.Uint32(header[4:]))); err == nil {
		_, _ = conn.Write(b.reply(header, conn.RemoteAddr().(*net.TCPAddr).AddrPort()))
	}
}

func (b *switchboard) answerUDP(conn *net.UDPConn) {
	header := make([]byte, callHeader)
	for {
		_, from, err := conn.ReadFromUDPAddrPort(header)
		if err != nil {
			return
		}
		_, _ = conn.WriteToUDPAddrPort(b.reply(header, from), from)
	}
}

// reply records a request, and returns its reply.
func (b *switchboard) reply(header []byte, from netip.AddrPort) []byte {
	b.callers.Store(binary.BigEndian.Uint32(header), from.Addr().Unmap().WithZone(""))
	reply := make([]byte, callHeader+binary.BigEndian.Uint32(header[8:]))
	copy(reply, header)
	return reply
}

func (c socketCall) dial(limit time.Duration) (net.Conn, error) {
	dialer := c.from.Dialer()
	dialer.Timeout = limit
	switch source := netip.AddrPortFrom(c.source, 0); {
	case !c.source.IsValid():
	case c.transport == "tcp":
		dialer.LocalAddr = net.TCPAddrFromAddrPort(source)
	default:
		dialer.LocalAddr = net.UDPAddrFromAddrPort(source)
	}
	return dialer.Dial(c.transport, c.to.String())
}

// call sends a request. It returns the client's address as the server saw it, which is invalid if nothing arrived.
func (b *switchboard) call(c socketCall, limit time.Duration) (seen netip.Addr, answered bool) {
	conn, err := c.dial(limit)
	if err != nil {
		return netip.Addr{}, false
	}
	defer conn.Close()
	number := b.last.Add(1)
	request := make([]byte, callHeader+c.up)
	binary.BigEndian.PutUint32(request, number)
	binary.BigEndian.PutUint32(request[4:], uint32(c.up))
	binary.BigEndian.PutUint32(request[8:], uint32(c.down))
	_ = conn.SetDeadline(time.Now().Add(limit))
	if _, err = conn.Write(request); err == nil {
		_, err = io.ReadFull(conn, make([]byte, callHeader+c.down))
	}
	caller, _ := b.callers.Load(number)
	seen, _ = caller.(netip.Addr)
	return seen, err == nil
}

// steadyClient keeps sending UDP from one port, as a VPN client or a log shipper does. Its conntrack entries never expire.
type steadyClient struct {
	conn    *net.UDPConn
	to      netip.AddrPort
	replies chan struct{}
}

func startSteadyClient(t *testing.T, from *lab.NS, to netip.AddrPort) *steadyClient {
	c := &steadyClient{to: to, replies: make(chan struct{})}
	must(t, from.Do(func() (err error) {
		c.conn, err = net.ListenUDP("udp", nil)
		return err
	}))
	t.Cleanup(func() { c.conn.Close() })
	go c.receive()
	go func() {
		for range time.Tick(100 * time.Millisecond) {
			if t.Context().Err() != nil {
				return
			}
			c.send()
		}
	}()
	return c
}

func (c *steadyClient) send() { _, _ = c.conn.WriteToUDPAddrPort(make([]byte, callHeader), c.to) }

func (c *steadyClient) receive() {
	for {
		_, from, err := c.conn.ReadFromUDPAddrPort(make([]byte, callHeader))
		if err != nil {
			return
		}
		if from.Addr().Unmap() != c.to.Addr() || from.Port() != c.to.Port() {
			continue
		}
		select {
		case c.replies <- struct{}{}:
		default:
		}
	}
}

// answered reports whether a new reply arrives within limit.
func (c *steadyClient) answered(limit time.Duration) bool {
	select {
	case <-c.replies:
		return true
	case <-time.After(limit):
		return false
	}
}
