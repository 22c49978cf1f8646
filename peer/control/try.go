package control

import (
	"context"
	"net/netip"
)

// Try shakes hands with addr and hangs up. It returns nil if the other end accepts one of the PSKs. It needs no Run.
func (t *Transport) Try(ctx context.Context, addr netip.AddrPort) error {
	tcp, _, err := t.connectAny(ctx, addr)
	if err != nil {
		return err
	}
	return tcp.Close()
}
