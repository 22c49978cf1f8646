package containers

import (
	"context"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
)

// FindRunning returns the engines' running containers that a name, an alias, a service or an ID means, whether they are attached or not.
func (cs *Containers) FindRunning(ctx context.Context, text string) api.RunningContainers {
	all, unasked := cs.running(ctx, text)
	found := api.RunningContainers{Unasked: unasked}
	for _, c := range all {
		one := api.RunningContainer{Name: c.Name, Engine: c.Engine, OnHost: c.OnHost()}
		if t, err := cs.ResolvePID(c.PID); err == nil {
			one.Owner = cs.Ports.OwnerIn(t)
		}
		found.Containers = append(found.Containers, one)
	}
	return found
}

// running returns the containers of FindRunning, and the engines that could not be asked.
func (cs *Containers) running(ctx context.Context, text string) (all []runtime.Container, unasked []string) {
	for _, e := range cs.engines {
		if e.ConnectNow(ctx, inspectTimeout) {
			if list, err := e.client.List(ctx); err == nil {
				all = append(all, list...)
				continue
			}
		}
		if !e.hidden(e.state.Load()) || e.installed() {
			unasked = append(unasked, e.Name)
		}
	}
	all, _ = directory.Choose(text, directory.MinIDPrefix, all, func(c runtime.Container) directory.Entry {
		aliases := slices.Clone(c.Aliases)
		for _, e := range c.Endpoints {
			aliases = append(aliases, e.Aliases...)
		}
		service, _ := (&filter.Endpoint{Labels: c.Labels}).Service("")
		return directory.Entry{ID: c.ID, Name: c.Name, Names: aliases, Service: service}
	})
	return all, unasked
}
