package containers

import (
	"context"
	"fmt"

	"weave.example/weave/internal/api"
)

// Operations returns the operations that attach and name containers.
func (cs *Containers) Operations() []api.Handler {
	all := []api.Handler{api.Attach.By(cs.Attach), api.Detach.By(cs.Detach)}
	if cs.Names != nil {
		all = append(all, api.Action(api.AddName, cs.AddName), api.Action(api.RemoveName, cs.RemoveName))
	}
	return all
}

// Operations returns the operations of OCI hooks.
func (es *Engines) Operations() []api.Handler {
	return []api.Handler{
		api.Hook.By(es.Hook),
		api.GetHookMemory.By(func(_ context.Context, q api.ContainerRef) (api.HookMemory, error) { return es.Remembered(q.ID), nil }),
		api.Action(api.LogHookTrouble, func(_ context.Context, q api.HookTrouble) error {
			es.HookFailed(q)
			return nil
		}),
	}
}

// Describe adds the engines and their problems to the host's description.
func (es *Engines) Describe(_ context.Context, d *api.Description) {
	d.AddProblems(api.ProblemStart, es.cs.stranded.problems()...)
	if d.Runtime = es.cs.Report(); d.Runtime == nil {
		return
	}
	for _, e := range d.Runtime.Engines {
		if !e.Connected && !e.Optional {
			d.AddProblems(api.ProblemEngine, fmt.Sprintf("%s is not reachable at %s: %s", e.Name, e.Endpoint, e.Reason))
		}
	}
}

// Operations returns the proxy's operations.
func (s *Proxy) Operations() []api.Handler {
	return []api.Handler{api.Query(api.GetProxyAddresses, func(context.Context) ([]string, error) {
		addresses, err := s.ProxyAddresses()
		if err != nil {
			return nil, &api.Error{Kind: api.KindNotFound, Text: err.Error()}
		}
		return addresses, nil
	})}
}

// Describe adds the proxy to the host's description, while it listens.
func (s *Proxy) Describe(_ context.Context, d *api.Description) {
	if addresses, err := s.ProxyAddresses(); err == nil {
		d.Proxy = &api.Proxy{Addresses: addresses}
	}
}
