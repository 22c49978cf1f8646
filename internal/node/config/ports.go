package config

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"strconv"
	"syscall"
)

// PortFree reports whether a port is free for both TCP and UDP. An invalid host stands for all addresses.
func PortFree(ctx context.Context, host netip.Addr, port int) bool {
	return isFree(new(net.ListenConfig).Listen(ctx, "tcp", hostPort(host, port))) && UDPPortFree(ctx, host, port)
}

// UDPPortFree is like PortFree for UDP alone.
func UDPPortFree(ctx context.Context, host netip.Addr, port int) bool {
	return isFree(new(net.ListenConfig).ListenPacket(ctx, "udp", hostPort(host, port)))
}

// isFree closes a trial's socket, and reports whether its port was free. Another port would not avoid any other error.
func isFree(socket io.Closer, err error) bool {
	if err == nil {
		socket.Close()
	}
	return !errors.Is(err, syscall.EADDRINUSE)
}

func hostPort(host netip.Addr, port int) string {
	if !host.IsValid() {
		return ":" + strconv.Itoa(port)
	}
	return net.JoinHostPort(host.String(), strconv.Itoa(port))
}
