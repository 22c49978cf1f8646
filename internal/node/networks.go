package node

import (
	"context"
	"net/netip"

	"weave.example/weave/internal/node/enginenets"
	networkloop "weave.example/weave/internal/node/networks"
	"weave.example/weave/internal/node/podmannets"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/networks"
)

// openCatalogue opens the catalogue of networks, which all hosts share.
func (n *node) openCatalogue(_ context.Context, p *part) error {
	n.catalogue = networkloop.Open(networks.Config{Range: n.cfg.Addresses.Range, Shared: n.cfg.Addresses.DefaultSubnet}, n.store, n.mesh, n.log.With("part", "networks"))
	p.loop(decide, "manage networks", n.catalogue.Run)
	p.describe = n.catalogue.Describe
	return nil
}

// engineSwarm is the engine name of swarm networks. The swarm's managers distribute those to the nodes; weave does not.
const engineSwarm = "swarm"

// catalogue adapts the catalogue of networks to enginenets.Catalogue.
type catalogue struct {
	*networkloop.Loop
	engine string // recorded in the networks that it creates
}

// Create implements enginenets.Catalogue.
func (c catalogue) Create(ctx context.Context, net runtime.Network) (enginenets.Common, error) {
	pool, _ := c.Places()
	avoid, err := netlink.RoutesInto(pool)
	if err != nil {
		return enginenets.Common{}, err
	}
	in := networks.Create{IPv6: net.IPv6, MayShare: c.engine != engineSwarm, Avoid: append(avoid, enginenets.Gateway, runtime.OutletSubnet()), Network: networks.Network{
		Name: net.Name, Engine: c.engine, Shared: enginenets.IsShared(net.Options), Internal: net.Internal, Options: net.Options, Labels: net.Labels, Reserved: net.Reserved,
	}}
	for _, s := range net.Subnets {
		if s.Prefix.Addr().Is6() {
			in.Network.Subnet6 = s.Prefix
			continue
		}
		in.Network.Subnet, in.Network.Range = s.Prefix, s.Range
		if s.Gateway.IsValid() && s.Gateway != s.Prefix.Masked().Addr() { // Docker shows the subnet's own address if there is no gateway
			in.Network.Gateway = s.Gateway
		}
	}
	made, _, err := c.Loop.Create(ctx, in)
	return commonOf(made), err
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
	out := enginenets.Common{Segment: net.Segment, Swarm: net.Engine == engineSwarm, Network: runtime.Network{
		ID: net.ID, Name: net.Name, Options: net.Options, Labels: net.Labels, Internal: net.Internal, Reserved: net.Reserved,
	}}
	for _, p := range []netip.Prefix{net.Subnet, net.Subnet6} {
		if p.IsValid() {
			out.Subnets = append(out.Subnets, runtime.NetworkSubnet{Prefix: p})
		}
	}
	if len(out.Subnets) > 0 {
		out.Subnets[0].Range, out.Subnets[0].Gateway = net.Range, net.Gateway
	}
	return out
}

// openPodman restores the records of Podman's networks.
func (n *node) openPodman(_ context.Context, p *part) error {
	log := n.log.With("part", "networks")
	podman := podmannets.Open(podmannets.Config{
		Self: n.memory.Name, Common: enginenets.CommonName, Default: n.cfg.Addresses.DefaultSubnet, Catalogue: n.catalogue, Store: n.store, Log: log,
		Avoid: func() []netip.Prefix {
			list, err := netlink.RoutesInto(netip.MustParsePrefix(networks.DefaultPool))
			if err != nil {
				log.Info("cannot read the host's routes; a new subnet may overlap them", "err", err)
			}
			return list
		},
	})
	p.loop(takeInterfaces, "maintain Podman's networks", podman.Run)
	p.operations = podman.Operations()
	return nil
}
