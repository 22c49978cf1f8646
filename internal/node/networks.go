package node

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/enginenets"
	networkloop "weave.example/weave/internal/node/networks"
	"weave.example/weave/internal/node/podmannets"
	"weave.example/weave/internal/node/queue"
	"weave.example/weave/internal/ticker"
	"weave.example/weave/internal/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/networks"
)

// openCatalogue opens the catalogue of networks, which all hosts share.
func (n *node) openCatalogue(_ context.Context, p *part) error {
	n.catalogue = networkloop.Open(networks.Config{Range: n.cfg.Addresses.Range, Shared: n.cfg.Addresses.DefaultSubnet}, n.store, n.mesh, n.log.With("part", "networks"))
	p.loop(decide, "manage networks", n.catalogue.Run)
	p.loop(decide, "announce the host's subnets", n.announceRoutes)
	p.describe = n.catalogue.Describe
	return nil
}

// Limits of the work for a host whose routes keep changing.
const (
	routesPoll  = time.Minute            // between listings if the kernel reports nothing
	routesPause = 100 * time.Millisecond // after each listing, and longer after a slow one
	routesEvery = 10 * time.Second       // between announcements, after the first routesBurst
	routesBurst = 10
)

// announceRoutes keeps the host's routes among its local subnets until ctx ends.
func (n *node) announceRoutes(ctx context.Context) error {
	log, changed := n.log.With("part", "networks"), make(chan struct{}, 1)
	defer wait.Alongside(ctx, func(ctx context.Context) {
		if err := netlink.WatchRoutes(ctx, func() { queue.Wake(changed) }); err != nil {
			log.Info("other hosts learn of new routes only after a minute", "err", err)
		}
	})()
	tick, limit := ticker.New(routesPoll), rate.NewLimiter(rate.Every(routesEvery), routesBurst)
	defer tick.Stop()
	for failed := false; ; {
		began := time.Now()
		routes, err := netlink.OtherRoutes(config.BridgeName, runtime.HostPrefix)
		if err != nil && !failed {
			log.Info("cannot read the host's routes; a new subnet may overlap them", "err", err)
		}
		var list []networks.Local
		for _, r := range routes {
			list = append(list, networks.Local{Subnet: r.Prefix, User: "a route through " + r.Device})
		}
		pause := max(routesPause, min(20*time.Since(began), routesPoll))
		if failed = err != nil; !failed && n.catalogue.SetLocals("routes", list) {
			pause = max(pause, limit.Reserve().Delay())
		}
		wait.Sleep(ctx, pause)
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-tick.C:
		}
	}
}

// isGateway reports whether an address is the gateway of a network.
func (n *node) isGateway(a netip.Addr) bool {
	return slices.ContainsFunc(n.catalogue.List(), func(s networks.Status) bool { return s.Gateway == a || s.Gateway6 == a })
}

// catalogue adapts the catalogue of networks to enginenets.Catalogue.
type catalogue struct {
	*networkloop.Loop
	engine string // recorded in the networks that it creates
}

// Create implements enginenets.Catalogue.
func (c catalogue) Create(ctx context.Context, net runtime.Network) (enginenets.Common, error) {
	avoid, err := c.avoided()
	if err != nil {
		return enginenets.Common{}, err
	}
	in := networks.Create{IPv6: net.IPv6, MayShare: c.engine != networks.EngineSwarm, Avoid: avoid, Network: networks.Network{
		Name: net.Name, Engine: c.engine, Shared: enginenets.IsShared(net.Options), Internal: net.Internal, Options: net.Options, Labels: net.Labels, Reserved: net.Reserved,
	}}
	for _, s := range net.Subnets {
		if s.Gateway == s.Prefix.Masked().Addr() { // Docker shows the subnet's own address if there is no gateway
			s.Gateway = netip.Addr{}
		}
		if n := &in.Network; s.Prefix.Addr().Is6() {
			n.Subnet6, n.Range6, n.Gateway6 = s.Prefix.Masked(), s.Range.Masked(), s.Gateway
		} else {
			n.Subnet, n.Range, n.Gateway = s.Prefix.Masked(), s.Range.Masked(), s.Gateway
		}
	}
	made, _, err := c.Loop.Create(ctx, in)
	return commonOf(made), err
}

// avoided returns the parts of the pool that a new network must not have. It reads the host's routes afresh, because Docker keeps requesting
// another subnet as long as the one it gets overlaps a route.
func (c catalogue) avoided() ([]netip.Prefix, error) {
	pool, _ := c.Places()
	routes, err := netlink.RoutesInto(pool)
	return append(routes, enginenets.Gateway, runtime.OutletSubnet()), err
}

// FreeSubnet implements enginenets.Catalogue.
func (c catalogue) FreeSubnet(bits int, avoid []netip.Prefix) (netip.Prefix, error) {
	more, err := c.avoided()
	if err != nil {
		return netip.Prefix{}, err
	}
	p := c.View().FreeSubnet(rand.Uint64(), bits, append(more, avoid...))
	if !p.IsValid() {
		return p, errors.New(networks.NoFreeSubnet(bits))
	}
	return p, nil
}

// SetLocal implements enginenets.Catalogue.
func (c catalogue) SetLocal(all []runtime.Network) {
	var list []networks.Local
	for _, net := range all {
		for _, s := range net.Subnets {
			if !s.Any() {
				list = append(list, networks.Local{Subnet: s.Prefix, User: "Docker's network " + net.Name})
			}
		}
	}
	c.SetLocals(c.engine, list)
}

// Places implements enginenets.Catalogue.
func (catalogue) Places() (pool netip.Prefix, bits int) {
	return netip.MustParsePrefix(networks.DefaultPool), networks.PoolBits
}

// List implements enginenets.Catalogue.
func (c catalogue) List() []enginenets.Common {
	var out []enginenets.Common
	for _, s := range c.Loop.List() {
		one := commonOf(s.Network)
		one.Fault, one.Loses = s.Fault, s.Winner != ""
		out = append(out, one)
	}
	return out
}

func commonOf(net networks.Network) enginenets.Common {
	out := enginenets.Common{Segment: net.Segment, Swarm: net.Engine == networks.EngineSwarm, Network: runtime.Network{
		ID: net.ID, Name: net.Name, Options: net.Options, Labels: net.Labels, Internal: net.Internal, Reserved: net.Reserved,
	}}
	for _, s := range []runtime.NetworkSubnet{{Prefix: net.Subnet, Range: net.Range, Gateway: net.Gateway}, {Prefix: net.Subnet6, Range: net.Range6, Gateway: net.Gateway6}} {
		if s.Prefix.IsValid() {
			out.Subnets = append(out.Subnets, s)
		}
	}
	return out
}

// openPodman restores the records of Podman's networks.
func (n *node) openPodman(_ context.Context, p *part) error {
	log := n.log.With("part", "networks")
	cfg := podmannets.Config{
		Self: n.memory.Name, Common: enginenets.CommonName, Default: n.cfg.Addresses.DefaultSubnet, Catalogue: n.catalogue, Store: n.store, Log: log,
		Dir: podmannets.UsualDir(),
		Avoid: func() []netip.Prefix {
			list, err := netlink.RoutesInto(netip.MustParsePrefix(networks.DefaultPool))
			if err != nil {
				log.Info("cannot read the host's routes; a new subnet may overlap them", "err", err)
			}
			return list
		},
	}
	if n.bridge != nil {
		changed := make(chan struct{}, 1)
		cfg.Changed, cfg.Bridges = changed, func(names []string) { n.bridge.CloseBridges(config.EnginePodman, names) }
		p.loop(takeInterfaces, "notice Podman's bridges", func(ctx context.Context) error {
			if err := netlink.WatchRoutes(ctx, func() { queue.Wake(changed) }); err != nil { // a bridge gets its route before its first container starts
				log.Info("Podman's bridges with custom names are closed only after some seconds", "err", err)
				<-ctx.Done()
			}
			return nil
		})
	}
	podman := podmannets.Open(cfg)
	p.loop(takeInterfaces, "maintain Podman's networks", podman.Run)
	p.operations = podman.Operations()
	return nil
}
