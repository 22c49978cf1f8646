package control

import (
	"context"
	"net/netip"
)

// Try performs a handshake with addr and closes the connection. It returns nil if the other end accepts one of our PSKs. It does not need
// Run.
func (t *Transport) Try(ctx context.Context, addr netip.AddrPort) error {
	tcp, _, err := t.connectAny(ctx, addr)
	if err != nil {
		return err
	}
	return tcp.Close()
}
