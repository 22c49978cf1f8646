package host

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"time"
)

// handshakeTimeout limits the time for a client's request.
const handshakeTimeout = 10 * time.Second

// Proxy lets the host's programs connect to the overlay. It speaks SOCKS5 (RFC 1928, CONNECT only) and HTTP (CONNECT, and plain requests
// for http:// URLs), and distinguishes them by the first byte.
//
// It does not authenticate clients. Anyone who can connect may use it, which on 127.0.0.1 is every user of the machine.
type Proxy struct {
	task
	h      *Host
	lookup Resolver // if nil, clients must give addresses
	addr   net.Addr
}

// Proxy serves connections from l until the Proxy or the Host is closed. It takes ownership of l. The connections must have a CloseWrite
// method, as TCP and unix sockets do.
func (h *Host) Proxy(l net.Listener, lookup Resolver) (*Proxy, error) {
	p := &Proxy{h: h, lookup: lookup, addr: l.Addr()}
	slots := make(chan struct{}, h.limits.Conns)
	err := h.startTask(&p.task, l, func(ctx context.Context) {
		acceptUntil(ctx, l, slots, &h.count, func(c net.Conn) { p.serve(ctx, c) })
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

// relay relays between a client and its destination after the handshake.
func (p *Proxy) relay(ctx context.Context, b *buffered, out stream) {
	_ = b.SetDeadline(time.Time{})
	b.limit.N = 1<<63 - 1
	p.h.count.conns.Add(1)
	splice(ctx, b, out)
}

// dial connects to a name or address on the overlay.
func (p *Proxy) dial(ctx context.Context, host string, port uint16) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, p.h.limits.DialTimeout)
	defer cancel()
	addrs, err := p.resolve(ctx, host, port)
	if err == nil {
		var c net.Conn
		if c, err = DialFirst(ctx, "tcp", addrs, p.h.dialOverlay); err == nil {
			return c.(*Conn), nil
		}
	}
	p.h.count.connsFailed.Add(1)
	return nil, err
}

var errNoName = errors.New("no such name on the overlay")

func (p *Proxy) resolve(ctx context.Context, host string, port uint16) ([]netip.AddrPort, error) {
	if a, err := netip.ParseAddr(host); err == nil {
		return []netip.AddrPort{netip.AddrPortFrom(a.Unmap(), port)}, nil
	}
	if p.lookup == nil {
		return nil, fmt.Errorf("%q: %w", host, errNoName)
	}
	addrs, err := p.lookup(ctx, strings.TrimSuffix(host, "."))
	if err != nil {
		return nil, fmt.Errorf("%q: %w: %w", host, errNoName, err)
	}
	if len(addrs) == 0 {
		return nil, fmt.Errorf("%q: %w", host, errNoName)
	}
	var out []netip.AddrPort
	for _, a := range addrs {
		out = append(out, netip.AddrPortFrom(a, port))
	}
	return out, nil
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
