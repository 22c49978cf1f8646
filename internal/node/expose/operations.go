package expose

import (
	"context"
	"slices"

	"weave.example/weave/internal/api"
)

// Operations returns the operations on the host's addresses and services, and those for its programs.
func (e *Exposure) Operations() []api.Handler {
	s := e.Services
	return []api.Handler{
		api.Expose.By(e.Expose),
		api.Hide.By(e.Hide),
		api.Value(api.ListJoined, func() []api.Interface { return append([]api.Interface{}, e.Networks.interfaces()...) }),
		api.SetHostProxy.By(e.HostProxy),
		api.Dial.By(e.Dial),
		api.LookupName.By(e.lookupName),
		api.GetDenial.By(e.denial),
		api.Ping.By(func(ctx context.Context, q api.Destination) (echo api.Echo, err error) {
			echo.From, echo.RTT, err = e.Ping(ctx, q)
			return echo, err
		}),
		api.AddService.By(s.AddService),
		api.BindService.By(s.BindService),
		api.Action(api.RemoveService, func(ctx context.Context, q api.ServiceRef) error { return s.RemoveService(ctx, q.ID) }),
		api.Query(api.ListServices, func(ctx context.Context) (l api.ServiceList, _ error) {
			l.Targets, l.Warnings = s.SurveyServices(ctx)
			return l, nil
		}),
	}
}

// Describe adds the host's addresses and services to its description.
func (e *Exposure) Describe(_ context.Context, d *api.Description) {
	d.Addresses, d.Joined, d.Services = e.Exposed(), e.Networks.interfaces(), e.Services.ListServices()
	d.AddProblems(api.ProblemInterface, e.withdrawn.Load().problem())
	for _, j := range e.Networks.list() {
		if !slices.ContainsFunc(d.Services, func(t api.ServiceTarget) bool { return t.Reason == j.problem }) { // the service reports it
			d.AddProblems(api.ProblemService, j.problem)
		}
	}
}
