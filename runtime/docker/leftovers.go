package docker

import (
	"context"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"weave.example/weave/runtime"
)

// LocalNetworks lists the networks that do not belong to a swarm.
func (e *Engine) LocalNetworks(ctx context.Context) (all []runtime.Network, err error) {
	err = e.call(ctx, "list networks", func(ctx context.Context, api *client.Client) error {
		found, err := api.NetworkList(ctx, client.NetworkListOptions{})
		for _, n := range found.Items {
			if n.Scope != "swarm" {
				all = append(all, convertNetwork(n.Network))
			}
		}
		return err
	})
	return all, err
}

// NetworkUsers returns the sorted names of a network's containers, running or not.
func (e *Engine) NetworkUsers(ctx context.Context, id string) (names []string, err error) {
	err = e.call(ctx, "list containers of network "+id, func(ctx context.Context, api *client.Client) error {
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

// InSwarm reports whether the engine is a node of a swarm, even one that is locked or still joining.
func (e *Engine) InSwarm(ctx context.Context) (in bool, err error) {
	err = e.call(ctx, "ask for the swarm", func(ctx context.Context, api *client.Client) error {
		got, err := api.Info(ctx, client.InfoOptions{})
		state := got.Info.Swarm.LocalNodeState
		in = state != "" && state != swarm.LocalNodeStateInactive
		return err
	})
	return in, err
}
