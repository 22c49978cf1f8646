package docker

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"weave.example/weave/runtime"
)

// Networks returns the networks of a driver; "" means all drivers.
func (e *Engine) Networks(ctx context.Context, driver string) ([]runtime.EngineNetwork, error) {
	return e.networks(ctx, func(n network.Network) bool { return driver == "" || n.Driver == driver })
}

// LocalNetworks lists the networks that do not belong to a swarm.
func (e *Engine) LocalNetworks(ctx context.Context) ([]runtime.EngineNetwork, error) {
	return e.networks(ctx, func(n network.Network) bool { return n.Scope != "swarm" })
}

// Bridges returns the names that options give to the bridges of networks. Docker sets that option for its default network too.
func (e *Engine) Bridges(ctx context.Context) (names []string, err error) {
	all, err := e.Networks(ctx, "bridge")
	for _, n := range all {
		if name := n.Options["com.docker.network.bridge.name"]; name != "" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, err
}

func (e *Engine) networks(ctx context.Context, keep func(network.Network) bool) (all []runtime.EngineNetwork, err error) {
	err = e.Call(ctx, "list networks", func(ctx context.Context, api *client.Client) error {
		found, err := api.NetworkList(ctx, client.NetworkListOptions{})
		for _, n := range found.Items {
			if keep(n.Network) {
				all = append(all, convertNetwork(n.Network))
			}
		}
		return err
	})
	return all, err
}

// defaultPools are Docker's pools unless daemon.json has default-address-pools.
var defaultPools = []runtime.SubnetPool{
	{Base: netip.MustParsePrefix("172.17.0.0/16"), Bits: 16},
	{Base: netip.MustParsePrefix("172.18.0.0/15"), Bits: 16},
	{Base: netip.MustParsePrefix("172.20.0.0/14"), Bits: 16},
	{Base: netip.MustParsePrefix("172.24.0.0/13"), Bits: 16},
	{Base: netip.MustParsePrefix("192.168.0.0/16"), Bits: 20},
}

// Allocator describes how the engine chooses subnets.
func (e *Engine) Allocator(ctx context.Context) (a runtime.Allocator, err error) {
	err = e.Call(ctx, "ask for the address pools", func(ctx context.Context, api *client.Client) error {
		got, err := api.Info(ctx, client.InfoOptions{})
		for _, p := range got.Info.DefaultAddressPools {
			if p.Base.Addr().Is4() && p.Size >= p.Base.Bits() && p.Size <= 32 {
				a.Pools = append(a.Pools, runtime.SubnetPool{Base: p.Base, Bits: p.Size})
			}
		}
		a.Configured = len(a.Pools) > 0
		if !a.Configured {
			a.Pools = defaultPools
		}
		text, _, _ := strings.Cut(got.Info.ServerVersion, ".")
		major, notRelease := strconv.Atoi(text)
		a.AnySize = major >= 29 || notRelease != nil
		return err
	})
	return a, err
}

// CreateNetwork creates the network n and returns its ID; n.ID is ignored. The network is not attachable, because Docker would then
// disconnect its containers when the node leaves a swarm.
func (e *Engine) CreateNetwork(ctx context.Context, n runtime.EngineNetwork) (id string, err error) {
	how := client.NetworkCreateOptions{
		Driver: n.Driver, IPAM: &network.IPAM{Driver: n.IPAM}, Options: n.Options, Labels: n.Labels, Internal: n.Internal,
	}
	for _, s := range n.Subnets {
		if s.Prefix.Addr().Is6() {
			how.EnableIPv6 = new(true)
		}
		reserved := maps.Clone(n.Reserved)
		maps.DeleteFunc(reserved, func(_ string, a netip.Addr) bool { return !s.Prefix.Contains(a) })
		how.IPAM.Config = append(how.IPAM.Config, network.IPAMConfig{Subnet: s.Prefix, IPRange: s.Range, Gateway: s.Gateway, AuxAddress: reserved})
	}
	err = e.Call(ctx, "create network "+n.Name, func(ctx context.Context, api *client.Client) error {
		made, err := api.NetworkCreate(ctx, n.Name, how)
		id = made.ID
		return err
	})
	return id, err
}

// RemoveNetwork removes an unused network. It is no error if the network does not exist.
func (e *Engine) RemoveNetwork(ctx context.Context, ref string) error {
	return e.Call(ctx, "remove network "+ref, func(ctx context.Context, api *client.Client) error {
		_, err := api.NetworkRemove(ctx, ref, client.NetworkRemoveOptions{})
		if errdefs.IsNotFound(err) {
			return nil
		}
		return err
	})
}

// NetworkUsed reports whether a network has a container, running or not.
func (e *Engine) NetworkUsed(ctx context.Context, id string) (used bool, err error) {
	err = e.Call(ctx, "list containers of network "+id, func(ctx context.Context, api *client.Client) error {
		found, err := api.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: client.Filters{}.Add("network", id)})
		used = len(found.Items) > 0
		return err
	})
	return used, err
}

func convertNetwork(in network.Network) runtime.EngineNetwork {
	n := runtime.EngineNetwork{
		ID: in.ID, Name: in.Name, Driver: in.Driver, IPAM: in.IPAM.Driver, Options: in.Options, Labels: in.Labels, Internal: in.Internal, IPv6: in.EnableIPv6,
	}
	for _, c := range in.IPAM.Config {
		n.Subnets = append(n.Subnets, runtime.NetworkSubnet{Prefix: c.Subnet, Range: c.IPRange, Gateway: c.Gateway})
		n.Reserve(c.AuxAddress)
	}
	return n
}

// NetworkUsers returns the sorted names of a network's containers, running or not.
func (e *Engine) NetworkUsers(ctx context.Context, id string) (names []string, err error) {
	err = e.Call(ctx, "list containers of network "+id, func(ctx context.Context, api *client.Client) error {
		net, err := api.NetworkInspect(ctx, id, client.NetworkInspectOptions{})
		if err != nil {
			return err
		}
		found, err := api.ContainerList(ctx, client.ContainerListOptions{All: true})
		for _, c := range found.Items {
			_, uses := net.Network.Containers[c.ID] // containers do not list docker_gwbridge among their networks
			if c.NetworkSettings != nil {
				for _, endpoint := range c.NetworkSettings.Networks {
					uses = uses || endpoint != nil && endpoint.NetworkID == id
				}
			}
			if uses {
				names = append(names, ownName(c.ID, c.Names))
			}
		}
		return err
	})
	slices.Sort(names)
	return names, err
}

// ownName returns a container's name. The names of its legacy links have a second slash.
func ownName(id string, names []string) string {
	for _, name := range names {
		if name = strings.TrimPrefix(name, "/"); !strings.Contains(name, "/") {
			return name
		}
	}
	return id
}
