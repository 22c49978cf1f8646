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
	"weave.example/weave/internal/node/drivers/docker"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/peer/link"
)

// probes lists trials of the addresses without which the daemon cannot start. Each fails as the part with the same job would, but before
// an invitation is spent or an interface is changed.
func (n *node) probes() []entry {
	return []entry{
		{"open the data plane", always, probe(n.probeUDP)},
		{"open the control plane", always, probe(n.probeTCP)},
		{"wait for the usual port", n.cfg.LostPort != 0, n.awaitLostPort},
		{"open the name server", n.cfg.Names.Domain != "" && n.cfg.Names.Listen.IsValid(), n.checkNames},
		{"open the Docker proxy", always, probe(n.probeProxy)},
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

// continues reports whether the daemon continues an earlier launch, as after a boot or a crash. Nobody may be there to read a refusal, so
// it starts without what the surroundings deny it. Only the parts' open functions may call it.
func (n *node) continues() bool { return n.cfg.Resume && !n.found.absent }

func (n *node) probeProxy(context.Context) error {
	if n.continues() {
		return nil
	}
	return docker.ProbeProxy(n.cfg)
}

// checkNames probes --dns-listen-address. A daemon that continues does without that option, and starts again once it can have the address.
func (n *node) checkNames(ctx context.Context, p *part) error {
	at := n.cfg.Names.Listen
	try := probe(func(ctx context.Context) error { return probeNames(ctx, at) })
	err := try(ctx, p)
	if err == nil || !n.continues() {
		return err
	}
	without := n.cfg.Names
	without.Listen = netip.AddrPort{}
	n.cfg.Names = without
	n.startWithout(p, err, try, "names are served at weave's own address, and not at --dns-listen-address "+at.String())
	return nil
}

// startWithout reports that the daemon lacks something which it can only take at its start. It starts the daemon again once try succeeds.
func (n *node) startWithout(p *part, why error, try func(context.Context, *part) error, text string) {
	p.do(answer, func(ctx context.Context) {
		failure.Resume(ctx, n.log, why, func() error {
			err := try(ctx, p)
			if err == nil {
				n.startAgain()
			}
			return err
		}, text)
	})
}

// awaitLostPort reports that the daemon has another port than before, and returns to that one. The port must be free at two attempts in a
// row, because its holder may be another user's daemon that restarts.
func (n *node) awaitLostPort(_ context.Context, p *part) error {
	taken := fmt.Errorf("another program has port %d ('ss -lnp' shows which). Free it, or keep the new one with 'weave stop; weave launch --resume --port %d'",
		n.cfg.LostPort, n.cfg.Port)
	free := false
	n.startWithout(p, taken, probe(func(ctx context.Context) error {
		before := free
		free = config.PortFree(ctx, n.cfg.Host, n.cfg.LostPort)
		if !before || !free {
			return taken
		}
		return nil
	}), fmt.Sprintf("weave has port %d for now, which other hosts and firewalls may not expect", n.cfg.Port))
	return nil
}

func probeNames(ctx context.Context, at netip.AddrPort) error {
	packets, streams, err := dnsserver.Listen(ctx, at, 1)
	dnsserver.CloseAll(packets, streams)
	return err
}
