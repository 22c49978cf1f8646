package access

import (
	"context"
	"slices"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
)

// Operations returns the operations on services, and those that may name published ports.
func (s *Services) Operations() []api.Handler {
	return []api.Handler{
		api.Expose.By(s.expose),
		api.Hide.By(s.hide),
		api.AddService.By(s.AddService),
		api.AddProxiedService.By(func(ctx context.Context, q api.ProxiedService) (api.Warnings, error) {
			return s.AddService(ctx, q.PortService)
		}),
		api.BindService.By(s.BindService),
		api.Action(api.RemoveService, func(ctx context.Context, q api.ServiceRef) error { return s.RemoveService(ctx, q.ID) }),
		api.Query(api.ListServices, func(ctx context.Context) (l api.ServiceList, _ error) {
			l.Targets, l.Warnings = s.SurveyServices(ctx)
			return l, nil
		}),
	}
}

// Describe adds the services to a description. A target reports the problem of its network in place of the host.
func (s *Services) Describe(_ context.Context, d *api.Description) {
	d.Services = s.ListServices()
	d.Problems = slices.DeleteFunc(d.Problems, func(p api.Problem) bool {
		return slices.ContainsFunc(d.Services, func(t api.ServiceTarget) bool { return t.Reason == p.Text })
	})
}

// expose implements api.Expose.
func (s *Services) expose(ctx context.Context, req api.ExposeRequest) (api.AttachReply, error) {
	ports, err := req.Ports()
	if err != nil {
		return api.AttachReply{}, err
	}
	if len(req.Networks) == 1 && len(req.Addresses) == 0 && s.separate(req.Networks[0]) {
		for i := range ports {
			ports[i].Network = req.Networks[0]
		}
	}
	return s.cfg.Host.ExposeFor(ctx, req, func() ([]string, error) { return s.publish(ctx, ports) })
}

// hide implements api.Hide.
func (s *Services) hide(ctx context.Context, req api.HideRequest) (reply api.AttachReply, err error) {
	ports, err := req.Ports()
	if err != nil {
		return reply, err
	}
	for _, p := range ports {
		if err := s.RemoveService(ctx, p.ServiceID); err != nil {
			return reply, err
		}
	}
	if len(req.Addresses)+len(req.Networks) == 0 {
		return reply, nil
	}
	if reply, err = s.cfg.Host.Hide(ctx, req); err != nil {
		return api.AttachReply{}, err
	}
	if s.cfg.Host.View().Hidden() {
		var removed []string
		removed, err = s.withdraw(ctx)
		reply.Warnings = append(reply.Warnings, removed...)
	}
	for _, i := range s.cfg.Host.View().Joined() {
		if slices.Contains(req.Networks, i.Network) {
			reply.Warnings = append(reply.Warnings,
				"this host keeps its address in the network "+i.Network+" while a service or a connection leads there; see 'weave service list'")
		}
	}
	return reply, err
}

// DropName removes the imports that have a name, so that it is not registered again. It ignores the names of other owners.
func (s *Services) DropName(ctx context.Context, n api.HostedName) error {
	if n.Owner != serviceOwner {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	has := func(one api.PortService) bool {
		return one.Name != "" && dns.Canonical(s.cfg.Domain.Qualify(one.Name)) == n.Name
	}
	_, err := s.change(ctx, slices.DeleteFunc(slices.Clone(s.saved.List), has))
	return err
}
