package host

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/netip"
	"strings"
	"time"
)

// handshakeTimeout limits the time for a client's request.
const handshakeTimeout = 10 * time.Second

// Resolver returns the addresses of a name or an address, and the Dialer that reaches them. ctx ends with the client's connection. A
// Resolver must be safe for concurrent use.
type Resolver func(ctx context.Context, host string) ([]netip.Addr, Dialer, error)

// Proxy lets the host's programs connect to the overlay. It speaks SOCKS5 (RFC 1928, CONNECT only) and HTTP (CONNECT, and plain requests
// for http:// URLs), and distinguishes them by the first byte.
//
// It does not authenticate clients. Its Resolver can tell them apart by Client and Server, and refuse them with ErrForbidden.
type Proxy struct {
	task
	h      *Host
	lookup Resolver
	addr   net.Addr
}

// Proxy serves connections from l until the Proxy or the Host is closed. It takes ownership of l. The connections must have a CloseWrite
// method, as TCP and unix sockets do.
func (h *Host) Proxy(l net.Listener, lookup Resolver) (*Proxy, error) {
	p := &Proxy{h: h, lookup: lookup, addr: l.Addr()}
	slots := make(chan struct{}, h.limits.Conns)
	err := h.startTask(&p.task, l, func(ctx context.Context) {
		acceptUntil(ctx, l, slots, func(c net.Conn) { p.serve(ctx, c) })
	})
	if err != nil {
		return nil, fmt.Errorf("serve proxy: %w", err)
	}
	return p, nil
}

// Addr returns the listening address.
func (p *Proxy) Addr() net.Addr { return p.addr }

// serve serves one client and closes its connection.
func (p *Proxy) serve(ctx context.Context, c net.Conn) {
	s, ok := c.(stream)
	if !ok {
		c.Close()
		return
	}
	ctx = context.WithValue(ctx, clientKey{}, addrPort(c.RemoteAddr()))
	ctx = context.WithValue(ctx, serverKey{}, addrPort(c.LocalAddr()))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { abort(c) })
	defer stop()
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(handshakeTimeout))
	b := &buffered{stream: s}
	b.limit.R, b.limit.N = s, maxHead
	b.r = bufio.NewReader(&b.limit)
	first, err := b.r.Peek(1)
	switch {
	case err != nil:
	case first[0] == socksVersion:
		p.serveSOCKS(ctx, b)
	case first[0] == 4:
		_, _ = c.Write([]byte{0, 0x5b, 0, 0, 0, 0, 0, 0}) // SOCKS4: request rejected
	default:
		p.serveHTTP(ctx, b)
	}
}

// ErrForbidden is wrapped by the error of a Resolver that refuses the client.
var ErrForbidden = errors.New("access denied")

var errNoName = errors.New("no such name on the overlay")

// dial connects to a name or address.
func (p *Proxy) dial(ctx context.Context, host string, port uint16) (stream, error) {
	addrs, dial, err := p.lookup(ctx, strings.TrimSuffix(host, "."))
	if errors.Is(err, ErrForbidden) {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("%q: %w: %w", host, errNoName, err)
	}
	if len(addrs) == 0 {
		return nil, fmt.Errorf("%q: %w", host, errNoName)
	}
	ctx, cancel := context.WithTimeout(ctx, p.h.limits.DialTimeout)
	defer cancel()
	c, err := DialFirst(ctx, "tcp", WithPort(addrs, port), dial)
	if err != nil {
		return nil, err
	}
	return c.(stream), nil
}

// DialOutside is like DialKernel, but refuses what the egress refuses: this machine's loopback, link-local addresses and metadata services.
func DialOutside(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	if meant := translated(to.Addr().Unmap()); outOfReach(meant) || givesCredentials(meant, to.Port()) {
		return nil, fmt.Errorf("%s is local to the proxy's host, and is not passed on", to.Addr())
	}
	return DialKernel(ctx, network, to)
}

// maxHead limits the bytes that a proxy client may send before it is connected.
const maxHead = 64 << 10

// buffered is a connection with a read buffer.
type buffered struct {
	stream
	limit io.LimitedReader // between stream and r
	r     *bufio.Reader
}

// Read implements io.Reader.
func (b *buffered) Read(p []byte) (int, error) { return b.r.Read(p) }

// connected lifts the handshake's limits on time and bytes.
func (b *buffered) connected() {
	_ = b.SetDeadline(time.Time{})
	b.limit.N = math.MaxInt64
}
