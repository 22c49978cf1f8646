package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"syscall"

	dnsserver "weave.example/weave/dns/server"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/server"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/drivers/docker"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/peer/link"
)

// probes lists trials of the addresses without which the daemon cannot start. Each fails as the part with the same job would, but before
// an invitation is spent or an interface is changed.
func (n *node) probes() []part.Entry {
	return []part.Entry{
		part.Always("open the data plane", part.Probe(n.probeUDP)),
		part.Always("open the control plane", part.Probe(n.probeTCP)),
		part.If(n.Cfg.LostPort != 0, "wait for the usual port", n.awaitLostPort),
		part.If(n.Cfg.Names.Domain != "" && n.Cfg.Names.Listen.IsValid(), "open the name server", n.checkNames),
		part.Always("open the Docker proxy", part.Probe(n.probeProxy)),
		part.Always("open the API socket", part.Probe(func(context.Context) error { return server.Probe(filepath.Join(n.Cfg.Paths.Run, api.SocketName)) })),
	}
}

func (n *node) probeUDP(context.Context) error {
	for i, network := range []string{"udp4", "udp6"} {
		if bind, want := n.Cfg.BindAddr(i == 1); want {
			if s, err := link.Listen(link.Config{Network: network, Bind: bind}); err == nil {
				s.Close()
			} else if !errors.Is(err, link.ErrFamily) {
				return dataplane.ExplainListen(err)
			}
		}
	}
	return nil
}

func (n *node) probeTCP(context.Context) error {
	for i, network := range []string{"tcp4", "tcp6"} {
		if bind, want := n.Cfg.BindAddr(i == 1); want {
			if l, err := net.ListenTCP(network, net.TCPAddrFromAddrPort(bind)); err == nil {
				l.Close()
			} else if errors.Is(err, syscall.EADDRINUSE) { // probeUDP has found any fault of the address
				return dataplane.ExplainListen(fmt.Errorf("listen on %s: %w", bind, err))
			}
		}
	}
	return nil
}

func (n *node) probeProxy(context.Context) error {
	if n.Continues() {
		return nil
	}
	return docker.ProbeProxy(n.Cfg)
}

// checkNames probes --dns-listen-address. A daemon that continues does without that option, and starts again once it can have the address.
func (n *node) checkNames(ctx context.Context, p *part.Part) error {
	at := n.Cfg.Names.Listen
	try := part.Probe(func(ctx context.Context) error { return probeNames(ctx, at) })
	err := try(ctx, p)
	if err == nil || !n.Continues() {
		return err
	}
	without := n.Cfg.Names
	without.Listen = netip.AddrPort{}
	n.Cfg.Names = without
	n.StartWithout(p, err, try, "names are served at weave's own address, and not at --dns-listen-address "+at.String())
	return nil
}

// awaitLostPort reports that the daemon has another port than before, and returns to that one. The port must be free at two attempts in a
// row, because its holder may be another user's daemon that restarts.
func (n *node) awaitLostPort(_ context.Context, p *part.Part) error {
	taken := fmt.Errorf("another program has port %d ('ss -lnp' shows which). Free it, or keep the new one with 'weave stop; weave launch --resume --port %d'",
		n.Cfg.LostPort, n.Cfg.Port)
	free := false
	n.StartWithout(p, taken, part.Probe(func(ctx context.Context) error {
		before := free
		free = config.PortFree(ctx, n.Cfg.Host, n.Cfg.LostPort)
		if !before || !free {
			return taken
		}
		return nil
	}), fmt.Sprintf("weave has port %d for now, which other hosts and firewalls may not expect", n.Cfg.Port))
	return nil
}

func probeNames(ctx context.Context, at netip.AddrPort) error {
	packets, streams, err := dnsserver.Listen(ctx, at, 1)
	dnsserver.CloseAll(packets, streams)
	return err
}
