package node

import (
	"cmp"
	"context"
	"net/netip"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"weave.example/weave/dns/single"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/drivers/podman"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/internal/node/wiring/keeper"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/node/wiring/rootless"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/stack"
	"weave.example/weave/stack/policy"
)

// openNames opens the name catalogue and the name server.
func (n *node) openNames(ctx context.Context, p *part) (err error) {
	host := names.ServerConfig{
		Name: n.memory.Name, Cfg: n.cfg.Names, Store: n.store, Mesh: n.mesh, Bridge: n.bridge, Own: n.hostService(), Visible: n.mayResolve,
		Joined:      len(n.memory.Mesh.Addresses) > 0,
		Keeper:      n.keeper,
		Forwards:    n.networks.Forwards,
		Networks:    n.clients.NetworksAt,
		NetworkName: n.networks.NameOf,
		HomeOf:      func(a netip.Addr) string { return cmp.Or(n.catalogue.List().Home(a), &networks.Network{}).Name },
		Claims:      n.singles.Claims,
		ServiceOf:   n.known.ServiceOf,
		HasService:  n.engines.HasService,
		Listing:     n.engines.Listing,
		HealthOf:    n.health.ForNames,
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
	if n.names, err = names.OpenServer(ctx, host); err != nil {
		return err
	}
	if n.ipam != nil {
		n.ipam.OnRemove(n.names.Dismiss)
	}
	p.loop(decide, "serve names", n.names.Run)
	n.health.OnChange(n.names.Refresh)
	n.singles.OnChange(n.names.Wake)
	p.do(announceNames, n.names.Announce)
	p.operations, p.describe, p.metrics = n.names.Operations(), n.names.Describe, []prometheus.Collector{names.Metrics{Loop: n.names}}
	p.reset = func(ctx context.Context) error {
		n.names.Leave(ctx)
		return nil
	}
	p.close = func() { n.names.Close() }
	return nil
}

// openSingles opens the claims to services that run on one host only.
func (n *node) openSingles(_ context.Context, p *part) error {
	n.singles = names.OpenSingles(n.store, n.mesh, n.log.With("part", "names"))
	p.loop(decide, "keep services single", n.singles.Run)
	return nil
}

// openNaming opens the parts that decide which names a container has, and the roster that lists them for the policy.
func (n *node) openNaming(_ context.Context, p *part) error {
	n.claims = names.NewClaims(names.ClaimsConfig{
		Loop: n.singles, Names: n.names, Records: n.records, Residents: n.residents, Ports: n.ports, Networks: n.networks,
		Engines: n.engines, Projects: n.known.Projects, Log: n.log,
	})
	n.naming = &names.Registrar{
		Cfg: n.cfg, Records: n.records, Residents: n.residents, Ports: n.ports, Bridge: n.bridge, Names: n.names, Health: n.health,
		Singles: n.claims, Log: n.log,
	}
	n.roster = &policies.Roster{Ports: n.ports, Records: n.records, Residents: n.residents, Names: n.names, NamesOf: n.naming.Of, StateOf: n.stateOf}
	if n.names == nil {
		return nil
	}
	p.describe = n.claims.Describe
	p.do(restoreNames, func(ctx context.Context) {
		_ = failure.Try(ctx, n.log, func() error { return n.names.Restore(ctx, n.naming.Alive) },
			"cannot restore all names of the previous run; some do not resolve")
	})
	p.do(followEngines, func(ctx context.Context) { n.names.Prune(ctx, n.naming.Alive) }) // more containers may have been found gone
	p.loop(followEngines, "take the names from copies", n.claims.Follow)
	p.loop(followEngines, "end the claims of removed containers", n.claims.Reap)
	return nil
}

// chooser returns the rules by which commands choose among the holders of a name, or nil if names are not served.
func (n *node) chooser() directory.Chooser {
	if n.names == nil {
		return nil
	}
	return func(name string, by single.Asker, peer string, all []single.Candidate) single.Choice {
		by.Created = peer == n.memory.Name.String() && n.names.Created(by.Project, name)
		return n.singles.Claims().Choose(n.names.Short(name), by, all)
	}
}

// stateOf returns the state that other hosts learn of a container.
func (n *node) stateOf(id string) string {
	if n.claims.IsCopy(id) {
		return policy.StateCopy
	}
	return n.health.State(id)
}

// openResolver takes the DNS queries of containers over from the previous daemon, and serves names in each segment.
func (n *node) openResolver(_ context.Context, p *part) error {
	r := names.NewResolver(names.ResolverConfig{
		Cfg: n.cfg.Names, Records: n.records, Ports: n.ports, Networks: n.networks, Names: n.names, Claims: n.singles.Claims,
		Engines: []names.Engine{
			{LocalNames: n.docker, Server: runtime.DockerResolver()},
			{LocalNames: podman.LocalNames{Rootless: n.cfg.Rootless}, Domain: runtime.PodmanDomain},
		},
	})
	p.loop(takeInterfaces, "serve names in networks", func(ctx context.Context) error { return n.ports.Run(ctx, n.serveSegment) })
	p.do(takeQueries, func(context.Context) {
		done := n.keeper.Inherit(keeper.Queries)
		defer done()
		if n.names != nil {
			n.ports.StartIntercepting(r.Intercept)
		}
	})
	if n.names != nil {
		p.loop(followEngines, "pin the names of projects", func(ctx context.Context) error { return n.names.FollowPins(ctx, r.Pins) })
		n.ports.OnChange(func(ownerID string) {
			for _, port := range n.ports.Of(ownerID) {
				n.names.NoteNetworks(port.Namespace().ID)
			}
		})
	}
	return nil
}

// mayResolve reports whether a DNS client in a segment may be given the address a. One of the client's interfaces must be in a's network.
// The host's programs also see the networks in which it is exposed.
func (n *node) mayResolve(segment uint16, client, a netip.Addr) bool {
	if may, decided := n.clients.Resolves(client, a); decided && segment == 0 {
		return may
	}
	if segment == 0 && (client == n.hostService() || client.IsLoopback()) && n.exposedAround(a) {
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

// exposedAround reports whether the host is exposed in the separate network that has an address.
func (n *node) exposedAround(a netip.Addr) bool {
	exposed := n.records.HostAddresses(func(i inventory.HostInterface) bool { return i.Segment != 0 && i.Exposed })
	return slices.ContainsFunc(exposed, func(p netip.Prefix) bool { return p.Contains(a) })
}

// serveSegment runs the name server of a segment until ctx ends. With root it also watches the policy's table there, and without it runs
// the segment's stack.
func (n *node) serveSegment(ctx context.Context, number uint16, segment ports.Segment) error {
	g, ctx := errgroup.WithContext(ctx)
	supervise := func(text string, run func(context.Context) error) {
		g.Go(func() error {
			failure.Supervise(ctx, n.log, run, text, "segment", number)
			return nil
		})
	}
	const unserved = "the name server of a network does not run; its containers may not resolve names"
	switch s := segment.(type) {
	case *ports.Bridged:
		supervise("cannot watch the policy's table in a network; it is restored only with the next change",
			func(ctx context.Context) error { return netlink.UnlessUnfiltered(s.WatchPolicy(ctx)) })
		if n.names != nil {
			supervise(unserved, func(ctx context.Context) error { return n.names.ServeSegment(ctx, number, s.Host) })
		}
	case *rootless.Segment:
		g.Go(func() error { return s.Presence.Run(ctx) })
		if n.names != nil {
			supervise(unserved, func(ctx context.Context) error { return n.names.ServeStack(ctx, number, s.Presence) })
		}
	}
	return g.Wait()
}
