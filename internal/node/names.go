package node

import (
	"context"
	"net/netip"

	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/internal/node/containers"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack"
)

// openNames opens the name catalogue and the name server.
func (n *node) openNames(ctx context.Context, p *part) (err error) {
	host := names.Host{
		Name: n.memory.Name, Boot: containers.BootID(), Cfg: n.cfg.Names, Store: n.store, Mesh: n.mesh, Bridge: n.bridge, Own: n.hostService(), Visible: n.mayResolve,
		Joined:   len(n.memory.Mesh.Addresses) > 0,
		Forwards: func(segment uint16, client netip.Addr) bool { return n.containers.Forwards(segment, client) },
		Networks: func(client netip.Addr) map[string][]netip.Prefix { return n.clients.NetworksAt(client) },
		HealthOf: func(ownerID string) string { return n.containers.HealthForNames(ownerID) },
		Asked: func(ctx context.Context) (netip.Addr, stack.MAC, bool) {
			select {
			case q := <-n.dp.Questions:
				return q.Target, q.By, true
			case <-ctx.Done():
				return netip.Addr{}, stack.MAC{}, false
			}
		},
		Log: n.log.With("part", "names"),
	}
	if n.presence != nil {
		host.Stack = n.presence
	}
	if n.names, err = names.Open(ctx, host); err != nil {
		return err
	}
	if n.ipam != nil {
		n.ipam.OnRemove(n.names.Dismiss)
	}
	p.loop(decide, "serve names", n.names.Run)
	p.do(restoreNames, func(ctx context.Context) {
		if err := n.names.Restore(ctx, n.containers.Alive()); err != nil {
			n.log.Warn("cannot restore all names of the previous run; some do not resolve", "err", err)
		}
	})
	p.do(announceNames, n.names.Announce)
	p.do(followEngines, func(ctx context.Context) { n.names.Prune(ctx, n.containers.Alive()) }) // more containers may have been found gone
	p.operations, p.describe, p.metrics = n.names.Operations(), n.names.Describe, []prometheus.Collector{names.Metrics{Loop: n.names}}
	p.reset = func(ctx context.Context) error {
		n.names.Leave(ctx)
		return nil
	}
	p.leave = func(clean bool) {
		if !clean {
			return
		}
		if err := n.names.Bequeath(n.cfg.Program, n.cfg.Paths.Run); err != nil {
			n.log.Warn("cannot hand over containers' DNS queries; the network's names do not resolve until weave runs again", "err", err)
		}
	}
	p.close = func() { n.names.Close() }
	return nil
}

// openSingles opens the claims to services that run on one host only.
func (n *node) openSingles(_ context.Context, p *part) error {
	n.singles = names.OpenSingles(n.store, n.mesh, func() { n.containers.ClaimsChanged() }, n.log.With("part", "names"))
	p.loop(decide, "keep services single", n.singles.Run)
	p.describe = n.singles.Describe
	return nil
}

// mayResolve reports whether a DNS client in a segment may be given the address a. One of the client's interfaces must be in a's network.
// The host's programs also see the networks in which it is exposed.
func (n *node) mayResolve(segment uint16, client, a netip.Addr) bool {
	if may, decided := n.clients.Resolves(client, a); decided && segment == 0 {
		return may
	}
	if segment == 0 && (client == n.hostService() || client.IsLoopback()) && n.exposure.Networks.Shows(a) {
		return true
	}
	all, home := n.catalogue.List(), uint16(0)
	if own := all.At(segment, a); own == nil && segment != 0 || own != nil && own.Has(a) { // a network with only a number sees all
		return true
	}
	if other := all.Home(a); other != nil {
		home = other.Segment
	}
	return home == segment || n.ports.AlsoIn(client, segment, home)
}

// serveSegment runs a name server in a segment's network namespace.
func (n *node) serveSegment(ctx context.Context, number uint16, segment *netlink.Host) error {
	if n.names == nil {
		return nil
	}
	return n.names.ServeSegment(ctx, number, segment)
}
