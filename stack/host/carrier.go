package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
)

// carrier runs the goroutines of Forwards, Proxies and the egress, and stops them when it ends.
type carrier struct {
	limits Limits
	count  counters
	ended  atomic.Bool
	ctx    context.Context // cancelled when the carrier ends
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu sync.Mutex // guards additions to wg; the embedding type may use it too
}

func (c *carrier) init(limits Limits) {
	c.limits = limits.withDefaults()
	c.ctx, c.cancel = context.WithCancel(context.Background())
}

// start runs f in a goroutine; f must return soon after its context ends. If the carrier has ended, start returns false without running f.
func (c *carrier) start(f func(ctx context.Context)) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended.Load() {
		return false
	}
	c.wg.Go(func() { f(c.ctx) })
	return true
}

// task is a goroutine of a carrier that can also be stopped on its own.
type task struct {
	cancel context.CancelFunc
	done   chan struct{}
}

// startTask runs serve as t. If the carrier has ended, it closes socket and returns ErrClosed.
func (c *carrier) startTask(t *task, socket io.Closer, serve func(ctx context.Context)) error {
	ctx, cancel := context.WithCancel(c.ctx)
	t.cancel, t.done = cancel, make(chan struct{})
	if !c.start(func(context.Context) {
		defer close(t.done)
		defer cancel()
		serve(ctx)
	}) {
		cancel()
		socket.Close()
		return ErrClosed
	}
	return nil
}

// Close stops serving, closes the connections and waits for them.
func (t *task) Close() error {
	t.cancel()
	<-t.done
	return nil
}

// end cancels all goroutines and prevents new ones. It reports whether this was the first call.
func (c *carrier) end() bool {
	c.mu.Lock()
	first := !c.ended.Swap(true)
	c.mu.Unlock()
	c.cancel()
	return first
}

// publish listens on a kernel socket and connects each client to a target with dial.
func (c *carrier) publish(network string, at netip.AddrPort, target Target, dial Dialer) (*Forward, error) {
	fail := func(err error) (*Forward, error) {
		return nil, fmt.Errorf("publish %s %v: %w", network, at, explain(err, at))
	}
	switch {
	case c.ended.Load():
		return fail(ErrClosed)
	case !at.IsValid():
		return fail(errors.New("address is missing"))
	}
	f, err := c.forward(network, at, target, dial, listenRealTCP, listenRealUDP)
	if err != nil {
		return fail(err)
	}
	return f, nil
}

func listenRealTCP(at netip.AddrPort) (net.Listener, error) {
	return net.Listen(family("tcp", at.Addr()), at.String())
}

func listenRealUDP(at netip.AddrPort) (net.PacketConn, error) {
	return net.ListenPacket(family("udp", at.Addr()), at.String())
}

// family restricts "tcp" or "udp" to the family of a, so that :: does not also bind the IPv4 port.
func family(network string, a netip.Addr) string {
	if a.Unmap().Is4() {
		return network + "4"
	}
	return network + "6"
}

// explain adds a remedy to an error from binding a port.
func explain(err error, at netip.AddrPort) error {
	if op, ok := errors.AsType[*net.OpError](err); ok { // OpError would repeat the address
		err = op.Err
	}
	switch {
	case errors.Is(err, fs.ErrPermission) && at.Port() < 1024:
		return fmt.Errorf("%w (ports below net.ipv4.ip_unprivileged_port_start, usually 1024, are root's: publish on a higher one)", err)
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("%w (another program listens there: publish on another port)", err)
	}
	return err
}

// Relay relays connections between kernel sockets, for a host whose kernel is on the overlay. It is safe for concurrent use.
type Relay struct{ carrier }

// NewRelay returns a Relay. The caller must close it.
func NewRelay(limits Limits) *Relay {
	r := &Relay{}
	r.init(limits)
	return r
}

// Publish listens on an address of the host, and connects each client to a target; see Host.Publish.
func (r *Relay) Publish(network string, at netip.AddrPort, target Target) (*Forward, error) {
	return r.publish(network, at, target, dialReal)
}

// Close stops all Forwards of the Relay and waits for them.
func (r *Relay) Close() {
	r.end()
	r.wg.Wait()
}
