package docker

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"slices"

	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// Catalogue is the list of networks that all hosts agree on.
type Catalogue interface {
	// Create creates a network on all hosts, or joins the one with the same name. It chooses the fields that n leaves empty.
	Create(ctx context.Context, n runtime.EngineNetwork) (networks.Network, error)
	// Remove ends this engine's wish for a network. It fails if the network stays for others.
	Remove(ctx context.Context, id string) error
	// Want begins or ends this engine's wish for a network.
	Want(ctx context.Context, id string, wants bool) error
	List() networks.List
	// SetUse sets the number of containers that this host has in a network.
	SetUse(id string, containers int)
	// FreeSubnet returns a random subnet of networks.DefaultPool that no network and no host uses, and that overlaps nothing in avoid.
	FreeSubnet(bits int, avoid []netip.Prefix) (netip.Prefix, error)
	// SetLocal sets the engine's networks that are not weave's, so that other hosts avoid their subnets.
	SetLocal([]runtime.EngineNetwork)
	// Locals returns the subnets that this host uses outside of weave, and those that any host does.
	Locals() (own, all []netip.Prefix)
	// Watch returns a channel that is signalled when List or Locals changes.
	Watch() (changed <-chan struct{}, stop func())
}

// catalogue implements Catalogue.
type catalogue struct {
	*addresses.Catalogue
	engine string // recorded in the networks that it creates
}

func (c catalogue) Create(ctx context.Context, net runtime.EngineNetwork) (networks.Network, error) {
	avoid, err := addresses.Avoided()
	if err != nil {
		return networks.Network{}, err
	}
	net.Subnets = slices.Clone(net.Subnets)
	for i, s := range net.Subnets {
		if s.Gateway == s.Prefix.Masked().Addr() { // Docker shows the subnet's own address if there is no gateway
			net.Subnets[i].Gateway = netip.Addr{}
		}
	}
	asked := networks.Asked(c.engine, net)
	made, _, err := c.Catalogue.Create(ctx, networks.Create{Network: asked, IPv6: net.IPv6, MayShare: !asked.Swarm(), Avoid: avoid})
	return made, err
}

func (c catalogue) Remove(ctx context.Context, id string) error {
	return c.Catalogue.Remove(ctx, id, c.engine)
}

func (c catalogue) Want(ctx context.Context, id string, wants bool) error {
	return c.Catalogue.Want(ctx, id, c.engine, wants)
}

func (c catalogue) FreeSubnet(bits int, avoid []netip.Prefix) (netip.Prefix, error) {
	more, err := addresses.Avoided()
	if err != nil {
		return netip.Prefix{}, err
	}
	p := c.View().FreeSubnet(rand.Uint64(), bits, append(more, avoid...))
	if !p.IsValid() {
		return p, errors.New(networks.NoFreeSubnet(bits))
	}
	return p, nil
}

func (c catalogue) SetLocal(all []runtime.EngineNetwork) {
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
