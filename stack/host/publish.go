package host

import (
	"context"
	"fmt"
	"net"
	"net/netip"
)

// Publish listens on a kernel socket and connects each client to a target on the overlay. network is "tcp" or "udp". An unspecified address
// means all addresses of its family. Port 0 selects a free port; see Forward.Addr. The kernel chooses the source address of UDP replies, so
// on a host with several addresses UDP should be published on a specific one.
func (h *Host) Publish(network string, at netip.AddrPort, target Target) (*Forward, error) {
	return h.publish(network, at, target, h.dialPublished)
}

// Import listens on an overlay address of the Host and connects each client to a target through a kernel socket. network is "tcp" or "udp".
func (h *Host) Import(network string, at netip.AddrPort, target Target) (*Forward, error) {
	f, err := h.forward(network, at, target, dialReal, h.ListenTCP, h.ListenUDP)
	if err != nil {
		return nil, fmt.Errorf("import %s %v: %w", network, at, err)
	}
	return f, nil
}

// dialOverlay is the Dialer for the overlay.
func (h *Host) dialOverlay(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	if network == "udp" {
		return h.DialUDP(ctx, to)
	}
	c, err := h.DialTCP(ctx, to)
	if err != nil {
		return nil, err // avoid a nil *Conn in an interface
	}
	return c, nil
}

// dialReal is the Dialer for kernel sockets.
func dialReal(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	var d net.Dialer
	return d.DialContext(ctx, network, to.String())
}
