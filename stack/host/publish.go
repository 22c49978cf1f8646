package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"syscall"
)

// Publish listens on a kernel socket and connects each client to a target on the overlay. network is "tcp" or "udp". An unspecified address
// means all addresses of its family. Port 0 selects a free port; see Forward.Addr.
func (h *Host) Publish(network string, at netip.AddrPort, targets []netip.AddrPort) (*Forward, error) {
	return h.publish(network, at, targets, h.dialPublished)
}

// PublishVia is like Publish, but reaches a target through the Host that via returns for it, unless that is nil.
func (h *Host) PublishVia(network string, at netip.AddrPort, targets []netip.AddrPort, via func(netip.Addr) *Host) (*Forward, error) {
	return h.publish(network, at, targets, h.dialVia(via))
}

// PublishProxied is like PublishVia for TCP, but first sends the target a PROXY header (version 2) with the client's address.
func (h *Host) PublishProxied(at netip.AddrPort, targets []netip.AddrPort, via func(netip.Addr) *Host) (*Forward, error) {
	return h.publish("tcp", at, targets, withProxyHeader(h.dialVia(via)))
}

// dialVia returns the Dialer of PublishVia.
func (h *Host) dialVia(via func(netip.Addr) *Host) Dialer {
	return func(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
		return cmp.Or(via(to.Addr()), h).dialPublished(ctx, network, to)
	}
}

// Import listens on an overlay address of the Host and connects each client to a target through a kernel socket. network is "tcp" or "udp".
func (h *Host) Import(network string, at netip.AddrPort, targets []netip.AddrPort) (*Forward, error) {
	f, err := h.forward(network, at, targets, DialKernel, h.ListenTCP, h.ListenUDP)
	if err != nil {
		return nil, fmt.Errorf("import %s %v: %w", network, at, err)
	}
	return f, nil
}

// Dial is the Dialer for the overlay.
func (h *Host) Dial(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	if network == "udp" {
		return h.DialUDP(ctx, to)
	}
	c, err := h.DialTCP(ctx, to)
	if err != nil {
		return nil, err // avoid a nil *Conn in an interface
	}
	return c, nil
}

// DialKernel is the Dialer for kernel sockets.
func DialKernel(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	var d net.Dialer
	return d.DialContext(ctx, network, to.String())
}

// publish listens on a kernel socket and connects each client to a target with dial.
func (c *carrier) publish(network string, at netip.AddrPort, targets []netip.AddrPort, dial Dialer) (*Forward, error) {
	f, err := c.forward(network, at, targets, dial, listenKernelTCP, listenKernelUDP)
	if err != nil {
		return nil, fmt.Errorf("publish %s %v: %w", network, at, explain(err, at))
	}
	return f, nil
}

func listenKernelTCP(at netip.AddrPort) (net.Listener, error) {
	return net.Listen(family("tcp", at.Addr()), at.String())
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
func NewRelay() *Relay {
	r := &Relay{}
	r.init(Limits{})
	return r
}

// Publish listens on an address of the host, and connects each client to a target; see Host.Publish.
func (r *Relay) Publish(network string, at netip.AddrPort, targets []netip.AddrPort) (*Forward, error) {
	return r.publish(network, at, targets, DialKernel)
}

// PublishWith is Publish with another way to reach the targets.
func (r *Relay) PublishWith(network string, at netip.AddrPort, targets []netip.AddrPort, dial Dialer) (*Forward, error) {
	return r.publish(network, at, targets, dial)
}

// PublishProxied is like Publish for TCP, but first sends the target a PROXY header (version 2) with the client's address.
func (r *Relay) PublishProxied(at netip.AddrPort, targets []netip.AddrPort) (*Forward, error) {
	return r.publish("tcp", at, targets, withProxyHeader(DialKernel))
}

// Close stops all Forwards of the Relay and waits for them.
func (r *Relay) Close() {
	r.end()
	r.wg.Wait()
}
