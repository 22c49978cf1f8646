package drivers

import (
	"context"
	"net"
	goruntime "runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/wiring/ports"
)

// list implements api.ListContainers.
func (v *Verbs) list(ctx context.Context, q api.ContainersRequest) (l api.ContainerList, _ error) {
	if len(q.Names) == 0 {
		l.Containers = append(v.HostLines(), v.show(v.Ports.All(), "")...)
	}
	for _, name := range q.Names {
		if name == api.HostOwner {
			l.Containers = append(l.Containers, slices.DeleteFunc(v.HostLines(), func(c api.Container) bool { return len(c.Addresses) == 0 })...)
			continue
		}
		switch found, err := v.Targets.PortsOf(ctx, name); {
		case err == nil:
			l.Containers = append(l.Containers, v.show(found, name)...)
		case api.KindOf(err) == api.KindFailed:
			return l, err
		default:
			l.Warnings = append(l.Warnings, err.Error())
		}
	}
	if q.Form() != api.FormTable {
		for i := range l.Containers {
			l.Containers[i].Name = ""
		}
	}
	if v.Addresses != nil { // as warnings, because scripts parse the list
		var only []api.Container
		if len(q.Names) > 0 {
			only = append([]api.Container{}, l.Containers...)
		}
		l.Warnings = append(l.Warnings, v.Addresses.Report().Duplicates(only)...)
	}
	return l, nil
}

// show reads the ports' interfaces from the kernel. A non-empty name replaces the container IDs in the result.
func (v *Verbs) show(list []ports.Port, name string) []api.Container {
	all := make([][]api.Container, len(list))
	var g errgroup.Group
	g.SetLimit(goruntime.NumCPU())
	for i, p := range list {
		g.Go(func() error {
			mac, addresses, there, err := v.Ports.Interface(p)
			if err != nil || !there {
				return nil
			}
			one := api.Container{ID: name, MAC: net.HardwareAddr(mac[:]), Addresses: addresses, Health: v.Health.Of(p.OwnerID())}
			if name == "" {
				r, _ := v.Records.Get(p.ID)
				one.ID = p.ID
				one.Name = r.Name
			}
			all[i] = []api.Container{one}
			return nil
		})
	}
	_ = g.Wait() // no goroutine returns an error
	return slices.Concat(all...)
}
