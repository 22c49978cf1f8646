package names

import (
	"cmp"
	"context"
	"net/netip"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"weave.example/weave/dns/single"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/internal/node/wiring/keeper"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/node/wiring/rootless"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/stack"
)

// Parts are the parts that give containers names, and answer queries.
type Parts struct {
	*part.Daemon
	plane     *dataplane.Parts
	cluster   *cluster.Parts
	wiring    *wiring.Parts
	inventory *inventory.Parts
	addresses *addresses.Parts
	clients   Clients
	checks    HealthChecks

	Health    *HealthMonitor
	Singles   *Singles // nil if names are not served
	Server    *Server  // likewise
	Claims    *Claims
	Registrar *Registrar
	resolver  *Resolver
}

// Clients says which names the WireGuard clients see.
type Clients interface {
	NetworksAt(client netip.Addr) map[string][]netip.Prefix
	Resolves(client, a netip.Addr) (may, decided bool)
}

// Open opens the name server, and the parts that decide which containers have a name.
func Open(ctx context.Context, d *part.Daemon, plane *dataplane.Parts, c *cluster.Parts, w *wiring.Parts, inv *inventory.Parts,
	a *addresses.Parts, clients Clients, checks HealthChecks,
) (*Parts, error) {
	ps := &Parts{Daemon: d, plane: plane, cluster: c, wiring: w, inventory: inv, addresses: a, clients: clients, checks: checks}
	served := d.Cfg.Names.Domain != ""
	return ps, d.Open(ctx,
		part.Always("load the containers' health", ps.openHealth),
		part.If(served, "load the single services", ps.openSingles),
		part.If(served, "open the name server", ps.openNames),
		part.Always("name the containers", ps.openNaming),
		part.Always("take containers' DNS queries", ps.openResolver),
	)
}

// AddEngine tells the resolver about an engine's own networks. It must be called before the loops run.
func (ps *Parts) AddEngine(e Engine) { ps.resolver.Engines = append(ps.resolver.Engines, e) }

// openHealth restores the health of containers.
func (ps *Parts) openHealth(_ context.Context, p *part.Part) error {
	ps.Health = openHealth(HealthConfig{
		Store: ps.Store, Records: ps.inventory.Records, Residents: ps.inventory.Residents, Ports: ps.wiring.Ports,
		Engines: ps.inventory.Engines, Checks: ps.checks,
	})
	p.Loop(part.FollowEngines, "follow the containers' health", ps.Health.Run)
	p.Close = ps.checks.Wait
	return nil
}

// openSingles opens the claims to services that run on one host only.
func (ps *Parts) openSingles(_ context.Context, p *part.Part) error {
	ps.Singles = openSingles(ps.Store, ps.cluster.Mesh, ps.inventory.Records, ps.Log.With("part", "names"))
	p.Loop(part.Decide, "keep services single", ps.Singles.Run)
	return nil
}

// openNames opens the name catalogue and the name server.
func (ps *Parts) openNames(ctx context.Context, p *part.Part) (err error) {
	host := ServerConfig{
		Name: ps.Name, Cfg: ps.Cfg.Names, Store: ps.Store, Mesh: ps.cluster.Mesh, Bridge: ps.plane.Bridge, Own: ps.plane.HostService(),
		Visible: ps.mayResolve, Joined: len(ps.cluster.Memory.Mesh.Addresses) > 0, Keeper: ps.wiring.Keeper,
		Forwards: ps.addresses.Networks.Forwards, Networks: ps.clients.NetworksAt, NetworkName: ps.addresses.Networks.NameOf,
		HomeOf: func(a netip.Addr) string {
			return cmp.Or(ps.addresses.Catalogue.List().Home(a), &networks.Network{}).Name
		},
		Claims:     ps.Singles.Claims,
		ServiceOf:  ps.addresses.Members.ServiceOf,
		HasService: ps.inventory.Engines.HasService,
		Listing:    ps.inventory.Engines.Listing,
		HealthOf:   ps.Health.ForNames,
		Asked: func(ctx context.Context) (netip.Addr, stack.MAC, bool) {
			select {
			case q := <-ps.plane.Data.Questions:
				return q.Target, q.By, true
			case <-ctx.Done():
				return netip.Addr{}, stack.MAC{}, false
			}
		},
		Log: ps.Log.With("part", "names"),
	}
	if ps.wiring.Presence != nil {
		host.Stack = ps.wiring.Presence
	}
	if ps.Server, err = OpenServer(ctx, host); err != nil {
		return err
	}
	if ps.addresses.Allocator != nil {
		ps.addresses.Allocator.OnRemove(ps.Server.Dismiss)
	}
	p.Loop(part.Decide, "serve names", ps.Server.Run)
	ps.Health.OnChange(ps.Server.Refresh)
	ps.Singles.OnChange(ps.Server.Wake)
	p.Do(part.AnnounceNames, ps.Server.Announce)
	p.Operations = ps.Server.Operations()
	p.Describe = ps.Server.Describe
	p.Metrics = []prometheus.Collector{Metrics{Loop: ps.Server}}
	p.Reset = func(ctx context.Context) error {
		ps.Server.Leave(ctx)
		return nil
	}
	p.Close = func() { ps.Server.Close() }
	return nil
}

// openNaming opens the parts that decide which names a container has.
func (ps *Parts) openNaming(_ context.Context, p *part.Part) error {
	ps.Claims = NewClaims(ClaimsConfig{
		Loop: ps.Singles, Names: ps.Server, Records: ps.inventory.Records, Residents: ps.inventory.Residents, Ports: ps.wiring.Ports,
		Networks: ps.addresses.Networks, Engines: ps.inventory.Engines, Projects: ps.addresses.Members.Projects, Log: ps.Log,
	})
	ps.Registrar = &Registrar{
		Cfg: ps.Cfg, Records: ps.inventory.Records, Residents: ps.inventory.Residents, Ports: ps.wiring.Ports, Bridge: ps.plane.Bridge,
		Names: ps.Server, Health: ps.Health, Singles: ps.Claims, Log: ps.Log,
	}
	if ps.Server == nil {
		return nil
	}
	p.Describe = ps.Claims.Describe
	p.Do(part.RestoreNames, func(ctx context.Context) {
		_ = failure.Try(ctx, ps.Log, func() error { return ps.Server.Restore(ctx, ps.Registrar.Alive) },
			"cannot restore all names of the previous run; some do not resolve")
	})
	p.Do(part.FollowEngines, func(ctx context.Context) { ps.Server.Prune(ctx, ps.Registrar.Alive) }) // more containers may have been found gone
	p.Loop(part.FollowEngines, "take the names from copies", ps.Claims.Follow)
	p.Loop(part.FollowEngines, "end the claims of removed containers", ps.Claims.Reap)
	return nil
}

// openResolver takes the DNS queries of containers over from the previous daemon, and serves names in each segment.
func (ps *Parts) openResolver(_ context.Context, p *part.Part) error {
	r := newResolver(ResolverConfig{
		Cfg: ps.Cfg.Names, Records: ps.inventory.Records, Ports: ps.wiring.Ports, Networks: ps.addresses.Networks, Names: ps.Server,
		Claims: ps.Singles.Claims,
	})
	ps.resolver = r
	p.Loop(part.TakeInterfaces, "serve names in networks", func(ctx context.Context) error { return ps.wiring.Ports.Run(ctx, ps.serveSegment) })
	p.Do(part.TakeQueries, func(context.Context) {
		done := ps.wiring.Keeper.Inherit(keeper.Queries)
		defer done()
		if ps.Server != nil {
			ps.wiring.Ports.StartIntercepting(r.Intercept)
		}
	})
	p.Leave = func() {
		if !ps.Dismantled() {
			ps.Server.Bequeath()
		}
	}
	if ps.Server != nil {
		p.Loop(part.FollowEngines, "pin the names of projects", func(ctx context.Context) error { return ps.Server.FollowPins(ctx, r.Pins) })
		ps.wiring.Ports.OnChange(func(ownerID string) {
			for _, port := range ps.wiring.Ports.Of(ownerID) {
				ps.Server.NoteNetworks(port.Namespace().ID)
			}
		})
	}
	return nil
}

// Chooser returns the rules by which commands choose among the holders of a name, or nil if names are not served.
func (ps *Parts) Chooser() directory.Chooser {
	if ps.Server == nil {
		return nil
	}
	return func(name string, by single.Asker, peer string, all []single.Candidate) single.Choice {
		by.Created = peer == ps.Name.String() && ps.Server.Created(by.Project, name)
		return ps.Singles.Claims().Choose(ps.Server.Short(name), by, all)
	}
}

// OnChange subscribes to the changes of owners' ports, records, members and names.
func (ps *Parts) OnChange(f func(ownerIDs ...string)) {
	ps.wiring.Ports.OnChange(func(ownerID string) { f(ownerID) })
	ps.inventory.Records.OnChange(func(ownerID string) { f(ownerID) })
	ps.inventory.Residents.OnChange(f)
	if ps.Server != nil {
		ps.Server.OnChange(func(ids ...string) {
			f(ids...)
			for _, id := range ids {
				if owner := ps.inventory.Residents.OwnerOf(id); owner != "" && owner != id {
					f(owner)
				}
			}
		})
	}
}

// mayResolve reports whether a DNS client in a segment may be given the address a. One of the client's interfaces must be in a's network.
// The host's programs also see the networks in which it is exposed.
func (ps *Parts) mayResolve(segment uint16, client, a netip.Addr) bool {
	if may, decided := ps.clients.Resolves(client, a); decided && segment == 0 {
		return may
	}
	if segment == 0 && (client == ps.plane.HostService() || client.IsLoopback()) && ps.exposedAround(a) {
		return true
	}
	all := ps.addresses.Catalogue.List()
	home := uint16(0)
	if own := all.At(segment, a); own == nil && segment != 0 || own != nil && own.Has(a) { // a network with only a number sees all
		return true
	}
	if other := all.Home(a); other != nil {
		home = other.Segment
	}
	return home == segment || ps.wiring.Ports.AlsoIn(client, segment, home)
}

// exposedAround reports whether the host is exposed in the separate network that has an address.
func (ps *Parts) exposedAround(a netip.Addr) bool {
	exposed := ps.inventory.Records.HostAddresses(func(i inventory.HostInterface) bool { return i.Segment != 0 && i.Exposed })
	return slices.ContainsFunc(exposed, func(p netip.Prefix) bool { return p.Contains(a) })
}

// serveSegment runs the name server of a segment until ctx ends. With root it also watches the policy's table there, and without it runs
// the segment's stack.
func (ps *Parts) serveSegment(ctx context.Context, number uint16, segment ports.Segment) error {
	g, ctx := errgroup.WithContext(ctx)
	supervise := func(text string, run func(context.Context) error) {
		g.Go(func() error {
			failure.Supervise(ctx, ps.Log, run, text, "segment", number)
			return nil
		})
	}
	const unserved = "the name server of a network does not run; its containers may not resolve names"
	switch s := segment.(type) {
	case *ports.Bridged:
		supervise("cannot watch the policy's table in a network; it is restored only with the next change",
			func(ctx context.Context) error { return netlink.UnlessUnfiltered(s.WatchPolicy(ctx)) })
		if ps.Server != nil {
			supervise(unserved, func(ctx context.Context) error { return ps.Server.ServeSegment(ctx, number, s.Host) })
		}
	case *rootless.Segment:
		g.Go(func() error { return s.Presence.Run(ctx) })
		if ps.Server != nil {
			supervise(unserved, func(ctx context.Context) error { return ps.Server.ServeStack(ctx, number, s.Presence) })
		}
	}
	return g.Wait()
}
