package host

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/util/wait"
)

// Dialer connects on one side of the Host.
type Dialer func(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error)

// Forward listens on one side of the Host and connects each client to one of its targets on the other. It is safe for concurrent use.
type Forward struct {
	task
	c       *carrier
	network string // "tcp" or "udp"
	v4      bool   // the family that it listens in
	addr    netip.AddrPort
	targets atomic.Pointer[[]netip.AddrPort]
	dial    Dialer
	slots   chan struct{}            // semaphore that limits connections
	clients atomic.Pointer[sessions] // UDP only
}

// forward starts a Forward to at least one target. It opens the socket with listenTCP or listenUDP, depending on network.
func (c *carrier) forward(network string, at netip.AddrPort, targets []netip.AddrPort, dial Dialer,
	listenTCP func(netip.AddrPort) (net.Listener, error), listenUDP func(netip.AddrPort) (net.PacketConn, error),
) (*Forward, error) {
	if !at.IsValid() {
		return nil, errors.New("address is missing")
	}
	f := &Forward{c: c, network: network, v4: at.Addr().Is4(), dial: dial, slots: make(chan struct{}, c.limits.Conns)}
	f.targets.Store(&targets)
	switch network {
	case "tcp":
		l, err := listenTCP(at)
		if err != nil {
			return nil, err
		}
		f.addr = addrPort(l.Addr())
		return f, c.startTask(&f.task, l, func(ctx context.Context) { f.serveTCP(ctx, l) })
	case "udp":
		pc, err := listenUDP(at)
		if err != nil {
			return nil, err
		}
		f.addr = addrPort(pc.LocalAddr())
		return f, c.startTask(&f.task, pc, func(ctx context.Context) { f.serveUDP(ctx, pc) })
	}
	return nil, errors.New("the protocol must be tcp or udp")
}

// Addr returns the listening address.
func (f *Forward) Addr() netip.AddrPort { return f.addr }

type clientKey struct{}

// Client returns the address of the client for which a Forward calls its Dialer, or a Proxy its Resolver, with ctx.
func Client(ctx context.Context) netip.AddrPort {
	client, _ := ctx.Value(clientKey{}).(netip.AddrPort)
	return client
}

// Server is like Client, but returns the address to which a client has connected, or for UDP the Forward's own.
func Server(ctx context.Context) netip.AddrPort {
	server, _ := ctx.Value(serverKey{}).(netip.AddrPort)
	return server
}

// connect dials the targets in random order, those of the other address family last.
func (f *Forward) connect(ctx context.Context, client net.Addr) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, clientKey{}, addrPort(client)), f.c.limits.DialTimeout)
	defer cancel()
	var same, other []netip.AddrPort
	targets := *f.targets.Load()
	for _, i := range rand.Perm(len(targets)) {
		if t := targets[i]; t.Addr().Is4() == f.v4 {
			same = append(same, t)
		} else {
			other = append(other, t)
		}
	}
	return DialFirst(ctx, f.network, append(same, other...), f.dial)
}

// DialFirst dials addresses in turn and returns the first connection. Each attempt gets an equal share of the remaining time.
func DialFirst(ctx context.Context, network string, addrs []netip.AddrPort, dial Dialer) (net.Conn, error) {
	var errs []error
	for i, a := range addrs {
		try, cancel := shareOfTime(ctx, len(addrs)-i)
		c, err := dial(try, network, a)
		cancel()
		if err == nil {
			return c, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// WithPort joins each address with a port.
func WithPort(addrs []netip.Addr, port uint16) (out []netip.AddrPort) {
	for _, a := range addrs {
		out = append(out, netip.AddrPortFrom(a, port))
	}
	return out
}

// shareOfTime returns a context with 1/n of the time that ctx has left.
func shareOfTime(ctx context.Context, n int) (context.Context, context.CancelFunc) {
	end, ok := ctx.Deadline()
	if !ok || n <= 1 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, time.Until(end)/time.Duration(n))
}

// serveTCP accepts connections and relays each to the target. When ctx ends, it resets them.
func (f *Forward) serveTCP(ctx context.Context, l net.Listener) {
	acceptUntil(ctx, l, f.slots, func(in net.Conn) {
		out, err := f.connect(context.WithValue(ctx, serverKey{}, addrPort(in.LocalAddr())), in.RemoteAddr())
		if err != nil {
			abort(in)
			return
		}
		if s, ok := out.(*shortcut); ok {
			s.carry(ctx, in.(*net.TCPConn))
			return
		}
		splice(ctx, in.(stream), out.(stream))
	})
}

// acceptUntil serves each connection in a goroutine until ctx ends, then waits for them. It resets connections that find no free slot.
func acceptUntil(ctx context.Context, l net.Listener, slots chan struct{}, serve func(c net.Conn)) {
	stop := context.AfterFunc(ctx, func() { _ = l.Close() })
	defer stop()
	defer l.Close()
	var wg sync.WaitGroup
	defer wg.Wait()
	for ctx.Err() == nil {
		c, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // transient, such as too many open files
			wait.Sleep(ctx, 50*time.Millisecond)
			continue
		}
		select {
		case slots <- struct{}{}:
			wg.Go(func() {
				defer func() { <-slots }()
				serve(c)
			})
		default:
			abort(c)
		}
	}
}

// addrPort converts a TCP or UDP address to an unmapped netip.AddrPort.
func addrPort(a net.Addr) netip.AddrPort {
	var ap netip.AddrPort
	switch a := a.(type) {
	case *net.TCPAddr:
		ap = a.AddrPort()
	case *net.UDPAddr:
		ap = a.AddrPort()
	case caller:
		ap = a.AddrPort()
	}
	return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
}
