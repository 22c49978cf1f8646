package containers

import (
	"context"
	"net"
	goruntime "runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/ports"
)

// Shown lists what the kernel shows of all interfaces.
func (cs *Containers) Shown() []api.Container { return cs.show(cs.Ports.All(), "") }

// Show lists what the kernel shows of a container or namespace that a user names; nothing if it is not attached.
func (cs *Containers) Show(ctx context.Context, name string) []api.Container {
	if id := cs.pluginContainer(name); id != "" {
		return cs.show(cs.Ports.Of(id), name)
	}
	p, err := cs.locate(ctx, name)
	if err != nil {
		return nil
	}
	return cs.show(cs.Ports.In(p.target), name)
}

// show looks at ports; name takes the place of their containers' ids.
func (cs *Containers) show(list []ports.Port, name string) []api.Container {
	all := make([][]api.Container, len(list))
	var g errgroup.Group
	g.SetLimit(goruntime.NumCPU())
	for i, p := range list {
		g.Go(func() error {
			mac, addresses, there, err := cs.Ports.Interface(p)
			if err != nil || !there {
				return nil
			}
			one := api.Container{ID: name, MAC: net.HardwareAddr(mac[:]), Addresses: addresses}
			if name == "" {
				r, _ := cs.recall(p.ID)
				one.ID, one.Name = p.ID, r.Name
			}
			all[i] = []api.Container{one}
			return nil
		})
	}
	_ = g.Wait() // none fails
	return slices.Concat(all...)
}
