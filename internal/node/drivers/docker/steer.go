package docker

import (
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// Docker's own allocator takes the first subnet of its pools that no network and no route of the host overlaps. It asks no driver, and
// containers may start as soon as it has chosen. So weave steers it in advance, with routes to the subnets that other hosts use.

const (
	// spare is the number of Docker's next choices that must be free on all hosts. Routes never leave Docker fewer, so that a project can
	// create that many networks at once.
	spare = 8
	// maxSteering limits the routes that steer Docker.
	maxSteering = 256
	// poolsAge is how long Docker's pools are remembered. They change only when dockerd restarts.
	poolsAge = 5 * time.Minute
)

// readPools updates n.pools if they are old. The caller holds n.syncing.
func (n *Nets) readPools(ctx context.Context) error {
	if n.restarted.Swap(false) {
		n.poolsRead = time.Time{}
	}
	if time.Since(n.poolsRead) < poolsAge {
		return nil
	}
	a, err := n.cfg.Engine.Allocator(ctx)
	if err == nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.pools, n.poolsRead = a.Pools, time.Now()
		n.poolsSet = a.Configured
	}
	return err
}

// setAside keeps Docker from choosing the subnets of the catalogue's networks, and those that hosts use outside of weave. engine lists
// Docker's networks. The caller holds n.syncing.
func (n *Nets) setAside(ctx context.Context, engine []runtime.EngineNetwork) error {
	var routes, shared, here []netip.Prefix
	pool := netip.MustParsePrefix(networks.DefaultPool)
	for _, c := range n.cfg.Catalogue.List() {
		if shared = append(shared, c.Subnet); c.Segment != 0 && !pool.Overlaps(c.Subnet) {
			routes = append(routes, c.Subnet)
		}
	}
	for _, net := range engine {
		for _, s := range net.Subnets {
			here = append(here, s.Prefix)
		}
	}
	if n.stopping.Load() { // without a daemon, nothing would end the steering when Docker runs short of subnets
		return n.cfg.SetAside(routes)
	}
	err := n.readPools(ctx)
	own, all := n.cfg.Catalogue.Locals()
	more, ok := steer(n.pools, append(here, shared...), own, all)
	n.steered = ok || err != nil // in doubt no network moves
	return errors.Join(err, n.cfg.SetAside(append(routes, more...)))
}

// steer returns the routes that make Docker's next choices free on all hosts. Docker avoids the subnets in avoided by itself. own are
// this host's local subnets, and all those of all hosts. If the pools have too few free subnets, ok is false and there are no routes.
func steer(pools []runtime.SubnetPool, avoided, own, all []netip.Prefix) (routes []netip.Prefix, ok bool) {
	all = slices.DeleteFunc(slices.Clone(all), func(p netip.Prefix) bool {
		return !slices.ContainsFunc(pools, func(pool runtime.SubnetPool) bool { return pool.Base.Overlaps(p) })
	})
	free := 0
	for p := range subnetsOf(pools) {
		switch {
		case slices.ContainsFunc(avoided, p.Overlaps):
		case len(routes) == maxSteering:
			return nil, false
		case slices.ContainsFunc(own, p.Overlaps): // a route to all of it would compete with the host's own
			routes = append(routes, netip.PrefixFrom(p.Addr(), 32))
		case slices.ContainsFunc(all, p.Overlaps):
			routes = append(routes, p)
		default:
			if free++; free == spare {
				return routes, true
			}
		}
	}
	return nil, false
}

// subnetsOf iterates over the subnets of IPv4 pools in Docker's order.
func subnetsOf(pools []runtime.SubnetPool) iter.Seq[netip.Prefix] {
	return func(yield func(netip.Prefix) bool) {
		for _, pool := range pools {
			base := binary.BigEndian.Uint32(pool.Base.Masked().Addr().AsSlice())
			for i := range uint32(1) << (pool.Bits - pool.Base.Bits()) {
				first, _ := netip.AddrFromSlice(binary.BigEndian.AppendUint32(nil, base+i<<(32-pool.Bits)))
				if !yield(netip.PrefixFrom(first, pool.Bits)) {
					return
				}
			}
		}
	}
}

// mustMove reports whether Docker chose a subnet that some host uses, because it could not be steered. While it is steered, such a subnet
// is the user's choice. The caller holds n.syncing.
func (n *Nets) mustMove(net runtime.EngineNetwork) bool {
	if n.steered || !n.autoSubnet(net) {
		return false
	}
	_, all := n.cfg.Catalogue.Locals()
	return slices.ContainsFunc(all, net.Subnets[0].Prefix.Overlaps)
}

// reportLocals tells the catalogue the engine's networks that are not weave's.
func (n *Nets) reportLocals(engine []runtime.EngineNetwork) {
	listed := n.cfg.Catalogue.List()
	n.cfg.Catalogue.SetLocal(slices.DeleteFunc(slices.Clone(engine), func(net runtime.EngineNetwork) bool {
		ofSwarm := net.Options[optionSegment] != "" || net.Options[optionFault] != ""
		return ofSwarm || slices.Contains(n.cfg.Drivers, net.Driver) || net.Driver == "null" || // null: --config-only
			slices.ContainsFunc(listed, func(c networks.Network) bool { return c.Swarm() && c.Name == net.ID })
	}))
}
