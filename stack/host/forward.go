package host

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

// Resolver returns the addresses of a name. It must be safe for concurrent use.
type Resolver func(ctx context.Context, name string) ([]netip.Addr, error)

// Target returns the addresses that a Forward connects to; the first that answers is used. It is called for each connection and must be
// safe for concurrent use.
type Target func(ctx context.Context) ([]netip.AddrPort, error)

// Dialer connects on one side of the Host.
type Dialer func(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error)

// Forward listens on one side of the Host and connects to the other. It is safe for concurrent use.
type Forward struct {
	task
	c       *carrier
	network string // "tcp" or "udp"
	addr    netip.AddrPort
	target  Target
	dial    Dialer
	slots   chan struct{}            // semaphore that limits connections
	clients atomic.Pointer[sessions] // UDP only
}

// forward starts a Forward. It opens the socket with listenTCP or listenUDP, depending on network.
func (c *carrier) forward(network string, at netip.AddrPort, target Target, dial Dialer,
	listenTCP func(netip.AddrPort) (net.Listener, error), listenUDP func(netip.AddrPort) (net.PacketConn, error),
) (*Forward, error) {
	f := &Forward{c: c, network: network, target: target, dial: dial, slots: make(chan struct{}, c.limits.Conns)}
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

// connect dials the target's addresses in turn.
func (f *Forward) connect(ctx context.Context) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, f.c.limits.DialTimeout)
	defer cancel()
	addrs, err := f.target(ctx)
	if err != nil {
		return nil, err
	}
	return DialFirst(ctx, f.network, addrs, f.dial)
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
	acceptUntil(ctx, l, f.slots, &f.c.count, func(in net.Conn) {
		out, err := f.connect(ctx)
		if err != nil {
			f.c.count.connsFailed.Add(1)
			abort(in)
			return
		}
		f.c.count.conns.Add(1)
		if s, ok := out.(*shortcut); ok {
			s.carry(ctx, in.(*net.TCPConn))
			return
		}
		splice(ctx, in.(stream), out.(stream))
	})
}

// acceptUntil serves each connection in a goroutine until ctx ends, then waits for them. It resets connections that find no free slot.
func acceptUntil(ctx context.Context, l net.Listener, slots chan struct{}, count *counters, serve func(c net.Conn)) {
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
			pause(ctx, 50*time.Millisecond)
			continue
		}
		select {
		case slots <- struct{}{}:
			wg.Go(func() {
				defer func() { <-slots }()
				serve(c)
			})
		default:
			count.connsRefused.Add(1)
			abort(c)
		}
	}
}

// pause sleeps for d, or until ctx ends.
func pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-t.C:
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
	}
	return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
}
