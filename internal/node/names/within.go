package names

import (
	"context"
	"net"
	"net/netip"

	"weave.example/weave/dns/server"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// ServeSegment serves names in a segment's network namespace until ctx ends. It uses the same service address as the default network.
func (l *Loop) ServeSegment(ctx context.Context, number uint16, segment *netlink.Host) error {
	if !runtime.ServiceRange().Contains(l.address.Addr()) {
		return nil
	}
	var packets []net.PacketConn
	var streams []net.Listener
	err := segment.Within(func() (err error) {
		at := netip.AddrPortFrom(runtime.ServiceAddress(), config.PortDNS)
		packets, streams, err = server.ListenAt(ctx, at, 1, segment.Name())
		return err
	})
	if err != nil {
		return err
	}
	return l.newServer(number, nil).Run(ctx, packets, streams)
}

// ServeStack is like ServeSegment, for a user-space network stack.
func (l *Loop) ServeStack(ctx context.Context, number uint16, s Stack) error {
	var own listening
	if err := own.listenIn(s, runtime.ServiceAddress()); err != nil {
		return err
	}
	return l.newServer(number, nil).Run(ctx, own.packets, own.streams)
}
