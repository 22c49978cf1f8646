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

// Shown lists what the kernel shows of all interfaces.
func (cs *Containers) Shown() []api.Container { return cs.show(cs.Ports.All(), "") }

// Show lists what the kernel shows of a container or namespace that a user names. It fails for an unknown name, not for one that is not attached.
func (cs *Containers) Show(ctx context.Context, name string) ([]api.Container, error) {
	p, err := cs.locate(ctx, name)
	if errors.Is(err, netlink.ErrHostNamespace) {
		return nil, nil
	}
	return cs.show(cs.Ports.Of(cs.heldBy(p.target)), name), UserError(err)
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
