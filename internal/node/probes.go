package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"syscall"

	dnsserver "weave.example/weave/dns/server"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/server"
	"weave.example/weave/internal/node/docker"
	"weave.example/weave/peer/link"
)

// probes lists trials of the addresses without which the daemon cannot start. Each fails as the part with the same job would, but before
// an invitation is spent or an interface is changed.
func (n *node) probes() []entry {
	return []entry{
		{"open the data plane", always, probe(n.probeUDP)},
		{"open the control plane", always, probe(n.probeTCP)},
		{"open the name server", n.cfg.Names.Domain != "" && n.cfg.Names.Listen.IsValid(), probe(n.probeNames)},
		{"open the Docker proxy", always, probe(func(context.Context) error { return docker.ProbeProxy(n.cfg) })},
		{"open the API socket", always, probe(func(context.Context) error { return server.Probe(filepath.Join(n.cfg.Paths.Run, api.SocketName)) })},
	}
}

// probe makes a part of a function that opens and closes sockets. The function must start no process.
func probe(try func(context.Context) error) func(context.Context, *part) error {
	return func(ctx context.Context, _ *part) error {
		syscall.ForkLock.RLock() // a new child would hold the sockets until it executes its program
		defer syscall.ForkLock.RUnlock()
		return try(ctx)
	}
}

func (n *node) probeUDP(context.Context) error {
	for i, network := range []string{"udp4", "udp6"} {
		if bind, want := n.cfg.BindAddr(i == 1); want {
			if s, err := link.Listen(link.Config{Network: network, Bind: bind}); err == nil {
				s.Close()
			} else if !errors.Is(err, link.ErrFamily) {
				return explainListen(err)
			}
		}
	}
	return nil
}

func (n *node) probeTCP(context.Context) error {
	for i, network := range []string{"tcp4", "tcp6"} {
		if bind, want := n.cfg.BindAddr(i == 1); want {
			if l, err := net.ListenTCP(network, net.TCPAddrFromAddrPort(bind)); err == nil {
				l.Close()
			} else if errors.Is(err, syscall.EADDRINUSE) { // probeUDP has found any fault of the address
				return explainListen(fmt.Errorf("listen on %s: %w", bind, err))
			}
		}
	}
	return nil
}

func (n *node) probeNames(ctx context.Context) error {
	packets, streams, err := dnsserver.Listen(ctx, n.cfg.Names.Listen, 1)
	dnsserver.CloseAll(packets, streams)
	return err
}
