package host

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/waiter"
)

// Conn is a TCP connection over the overlay: a net.Conn with CloseRead and CloseWrite.
type Conn struct {
	*gonet.TCPConn
	ep tcpip.Endpoint
}

func newConn(wq *waiter.Queue, ep tcpip.Endpoint) *Conn {
	keepAlive(ep)
	return &Conn{TCPConn: gonet.NewTCPConn(wq, ep), ep: ep}
}

// Abort closes the connection with a reset, so that the other end does not mistake a truncated stream for a complete one.
func (c *Conn) Abort() { c.ep.Abort() }

// keepAlive enables TCP keep-alives with Go's default settings.
func keepAlive(ep tcpip.Endpoint) {
	idle, interval := tcpip.KeepaliveIdleOption(15*time.Second), tcpip.KeepaliveIntervalOption(15*time.Second)
	_ = ep.SetSockOpt(&idle) // cannot fail for TCP
	_ = ep.SetSockOpt(&interval)
	_ = ep.SetSockOptInt(tcpip.KeepaliveCountOption, 9)
	ep.SocketOptions().SetKeepAlive(true)
}

// DialTCP connects to an address on the overlay. It gives up when ctx ends.
func (h *Host) DialTCP(ctx context.Context, to netip.AddrPort) (*Conn, error) {
	fail := func(err error) (*Conn, error) { return nil, fmt.Errorf("dial tcp %v: %w", to, err) }
	if err := h.usable(ctx, to); err != nil {
		return fail(err)
	}
	var wq waiter.Queue
	ep, terr := h.stack.NewEndpoint(tcp.ProtocolNumber, protocolOf(to.Addr().Unmap()), &wq)
	if terr != nil {
		return fail(asError(terr))
	}
	entry, ready := waiter.NewChannelEntry(waiter.WritableEvents)
	wq.EventRegister(&entry)
	defer wq.EventUnregister(&entry)
	terr = ep.Connect(fullAddress(to))
	if _, started := terr.(*tcpip.ErrConnectStarted); started {
		select {
		case <-ready:
			terr = ep.LastError()
		case <-ctx.Done():
			ep.Abort()
			return fail(ctx.Err())
		case <-h.ctx.Done():
			ep.Abort()
			return fail(ErrClosed)
		}
	}
	if terr != nil {
		ep.Close()
		return fail(asError(terr))
	}
	return newConn(&wq, ep), nil
}

// DialUDP returns a connected UDP socket to an address on the overlay. An unreachable port causes an error in a later Read or Write.
func (h *Host) DialUDP(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	if err := h.usable(ctx, to); err != nil {
		return nil, fmt.Errorf("dial udp %v: %w", to, err)
	}
	remote := fullAddress(to)
	c, err := gonet.DialUDP(h.stack, nil, &remote, protocolOf(to.Addr().Unmap()))
	if err != nil {
		return nil, fmt.Errorf("dial udp %v: %w", to, err)
	}
	return c, nil
}

// ListenTCP listens on one of the Host's addresses. An unspecified address means all addresses of its family, including later ones. Port 0
// selects a free port. Closing the listener does not close accepted connections.
func (h *Host) ListenTCP(at netip.AddrPort) (net.Listener, error) {
	if err := h.local(at); err != nil {
		return nil, fmt.Errorf("listen tcp %v: %w", at, err)
	}
	return h.listenTCP(at)
}

func (h *Host) listenTCP(at netip.AddrPort) (net.Listener, error) {
	fail := func(err error) (net.Listener, error) { return nil, fmt.Errorf("listen tcp %v: %w", at, err) }
	l := &listener{done: make(chan struct{})}
	ep, err := h.stack.NewEndpoint(tcp.ProtocolNumber, protocolOf(at.Addr()), &l.wq)
	if err != nil {
		return fail(asError(err))
	}
	l.ep = ep
	ep.SocketOptions().SetV6Only(true)
	if err = ep.Bind(fullAddress(at)); err == nil {
		err = ep.Listen(backlog)
	}
	if err != nil {
		ep.Close()
		return fail(asError(err))
	}
	return l, nil
}

// ListenUDP is like ListenTCP for datagrams.
func (h *Host) ListenUDP(at netip.AddrPort) (net.PacketConn, error) {
	if err := h.local(at); err != nil {
		return nil, fmt.Errorf("listen udp %v: %w", at, err)
	}
	return h.listenUDP(at)
}

func (h *Host) listenUDP(at netip.AddrPort) (net.PacketConn, error) {
	local := fullAddress(at)
	c, err := gonet.DialUDP(h.stack, &local, nil, protocolOf(at.Addr()))
	if err != nil {
		return nil, fmt.Errorf("listen udp %v: %w", at, err)
	}
	return c, nil
}

// ListenService listens for UDP and TCP on an IPv4 link-local address, then adds the address to the Host. In this order no client is ever
// refused.
func (h *Host) ListenService(at netip.AddrPort) (net.PacketConn, net.Listener, error) {
	if !at.Addr().Is4() || !at.Addr().IsLinkLocalUnicast() { // netstack binds only link-local addresses before it has them
		return nil, nil, fmt.Errorf("listen at %v: it is not an IPv4 link-local address", at)
	}
	packets, err := h.listenUDP(at)
	if err != nil {
		return nil, nil, err
	}
	streams, err := h.listenTCP(at)
	if err != nil {
		return nil, nil, errors.Join(err, packets.Close())
	}
	if err := h.AddAddress(netip.PrefixFrom(at.Addr(), at.Addr().BitLen())); err != nil {
		return nil, nil, errors.Join(err, packets.Close(), streams.Close())
	}
	return packets, streams, nil
}

func (h *Host) usable(ctx context.Context, to netip.AddrPort) error {
	switch {
	case h.ended.Load():
		return ErrClosed
	case !to.IsValid() || to.Port() == 0 || to.Addr().IsUnspecified():
		return errors.New("address or port is missing")
	}
	return ctx.Err()
}

func (h *Host) local(at netip.AddrPort) error {
	switch {
	case h.ended.Load():
		return ErrClosed
	case !at.IsValid():
		return errors.New("address is missing")
	case !at.Addr().IsUnspecified() && !h.addrs.Load().own(at.Addr().WithZone("")):
		return fmt.Errorf("the host has no address %v on the overlay", at.Addr())
	}
	return nil
}

// fullAddress converts an address and port for netstack, where an empty address is the wildcard and no address has a zone.
func fullAddress(a netip.AddrPort) tcpip.FullAddress {
	addr := a.Addr().Unmap().WithZone("")
	full := tcpip.FullAddress{Port: a.Port()}
	if !addr.IsUnspecified() {
		full.Addr = addr
	}
	if addr.IsLinkLocalUnicast() || addr.IsLinkLocalMulticast() {
		full.NIC = nicID
	}
	return full
}

// asError converts a netstack error to the errno that a kernel socket would return.
func asError(err tcpip.Error) error {
	switch err.(type) {
	case *tcpip.ErrTimeout:
		return syscall.ETIMEDOUT
	case *tcpip.ErrConnectionRefused:
		return syscall.ECONNREFUSED
	case *tcpip.ErrConnectionReset:
		return syscall.ECONNRESET
	case *tcpip.ErrHostUnreachable:
		return syscall.EHOSTUNREACH
	case *tcpip.ErrNetworkUnreachable:
		return syscall.ENETUNREACH
	case *tcpip.ErrPortInUse:
		return syscall.EADDRINUSE
	}
	return errors.New(err.String())
}

// backlog is how many connections may wait for Accept.
const backlog = 1024

// listener adapts a netstack endpoint to net.Listener. It is safe for concurrent use.
type listener struct {
	wq   waiter.Queue
	ep   tcpip.Endpoint
	once sync.Once
	done chan struct{}
}

// Accept implements net.Listener. The connections are *Conn.
func (l *listener) Accept() (net.Conn, error) {
	entry, ready := waiter.NewChannelEntry(waiter.ReadableEvents)
	l.wq.EventRegister(&entry)
	defer l.wq.EventUnregister(&entry)
	for {
		select {
		case <-l.done:
			return nil, net.ErrClosed
		default:
		}
		ep, wq, err := l.ep.Accept(nil)
		if err == nil {
			return newConn(wq, ep), nil
		}
		if _, wait := err.(*tcpip.ErrWouldBlock); !wait {
			return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.Addr(), Err: asError(err)}
		}
		select {
		case <-l.done:
		case <-ready:
		}
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	err := net.ErrClosed
	l.once.Do(func() {
		close(l.done)
		l.ep.Close()
		err = nil
	})
	return err
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr {
	a, _ := l.ep.GetLocalAddress() // cannot fail for TCP
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(a.Addr, a.Port))
}
