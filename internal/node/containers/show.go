package containers

import (
	"context"
	"errors"
	"net"
	goruntime "runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime/netlink"
)

// Shown returns the interfaces of all containers and namespaces, as the kernel reports them.
func (cs *Containers) Shown() []api.Container { return cs.show(cs.Ports.All(), "") }

// Show is like Shown for one container or namespace. An unknown name is an error; one that is not attached yields no interfaces.
func (cs *Containers) Show(ctx context.Context, name string) ([]api.Container, error) {
	p, err := cs.locate(ctx, name)
	if errors.Is(err, netlink.ErrHostNamespace) {
		return nil, nil
	}
	return cs.show(cs.Ports.Of(cs.ownerOf(p.target)), name), UserError(err)
}

// show reads the ports' interfaces from the kernel. A non-empty name replaces the container IDs in the result.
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
				r, _ := cs.recordOf(p.ID)
				one.ID, one.Name = p.ID, r.Name
			}
			all[i] = []api.Container{one}
			return nil
		})
	}
	_ = g.Wait() // no goroutine returns an error
	return slices.Concat(all...)
}
