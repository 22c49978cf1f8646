package host

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/waiter"
)

// echoHeader is the length of the header of an echo message, the same in both families.
const echoHeader = header.ICMPv4MinimumSize

// Pinger sends echo requests to one address, one at a time.
type Pinger struct {
	to   netip.Addr
	conn *gonet.UDPConn // wraps an ICMP endpoint, which has the same interface as a UDP one
	seq  uint16
}

// NewPinger returns a Pinger. The caller must close it.
func (h *Host) NewPinger(to netip.Addr) (*Pinger, error) {
	fail := func(err error) (*Pinger, error) { return nil, fmt.Errorf("ping %v: %w", to, err) }
	if h.ended.Load() {
		return fail(ErrClosed)
	}
	if !to.IsValid() || to.IsUnspecified() {
		return fail(errors.New("address is missing"))
	}
	to = to.Unmap()
	proto := header.ICMPv4ProtocolNumber
	if to.Is6() {
		proto = header.ICMPv6ProtocolNumber
	}
	wq := new(waiter.Queue)
	ep, err := h.stack.NewEndpoint(proto, protocolOf(to), wq)
	if err != nil {
		return fail(asError(err))
	}
	if err := ep.Connect(fullAddress(netip.AddrPortFrom(to, 0))); err != nil {
		ep.Close()
		return fail(asError(err))
	}
	return &Pinger{to: to, conn: gonet.NewUDPConn(wq, ep)}, nil
}

// Echo sends a request with size bytes of payload and returns the round-trip time. If ctx ends first, the error wraps ctx.Err().
func (p *Pinger) Echo(ctx context.Context, size int) (time.Duration, error) {
	p.seq++
	request := icmp.Echo{Seq: int(p.seq), Data: make([]byte, size)} // netstack fills in the identifier
	for i := range request.Data {
		request.Data[i] = byte(i)
	}
	took, err := Echo(ctx, p.conn, nil, p.to.Is6(), request)
	if err != nil {
		return 0, fmt.Errorf("ping %v: %w", p.to, err)
	}
	return took, nil
}

// Echo sends a request on an ICMP socket (RFC 792, RFC 4443 section 4) and waits for the reply with the same sequence number and data, or
// until ctx ends. It returns the round-trip time. to is nil for a connected socket of netstack.
func Echo(ctx context.Context, c net.PacketConn, to net.Addr, v6 bool, request icmp.Echo) (time.Duration, error) {
	var ask, answer icmp.Type = ipv4.ICMPTypeEcho, ipv4.ICMPTypeEchoReply
	if v6 {
		ask, answer = ipv6.ICMPTypeEchoRequest, ipv6.ICMPTypeEchoReply
	}
	msg, err := (&icmp.Message{Type: ask, Body: &request}).Marshal(nil)
	if err != nil {
		return 0, err
	}
	_ = c.SetReadDeadline(time.Time{})
	stop := context.AfterFunc(ctx, func() { _ = c.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	began := time.Now()
	if _, err := c.WriteTo(msg, to); err != nil {
		return 0, err
	}
	buf := make([]byte, len(msg)+header.IPv4MaximumHeaderSize) // a raw socket reads the IPv4 header too, then strips it
	for {
		n, _, err := c.ReadFrom(buf)
		if err != nil {
			return 0, cmp.Or(ctx.Err(), err)
		}
		m, err := icmp.ParseMessage(answer.Protocol(), buf[:n])
		if err != nil || m.Type != answer {
			continue
		}
		if got, ok := m.Body.(*icmp.Echo); ok && got.Seq == request.Seq && bytes.Equal(got.Data, request.Data) {
			return time.Since(began), nil
		}
	}
}

// Close releases the Pinger and interrupts a waiting Echo.
func (p *Pinger) Close() error { return p.conn.Close() }
