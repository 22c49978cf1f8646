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
		api.ListContainers.By(e.listContainers),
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

// listContainers implements api.ListContainers.
func (e *Exposure) listContainers(ctx context.Context, q api.ContainersRequest) (l api.ContainerList, _ error) {
	if len(q.Names) == 0 {
		l.Containers = append(e.Shown(), e.Containers.ShowAll()...)
	}
	for _, name := range q.Names {
		if name == OwnerID {
			l.Containers = append(l.Containers, slices.DeleteFunc(e.Shown(), func(c api.Container) bool { return len(c.Addresses) == 0 })...)
			continue
		}
		switch found, err := e.Containers.Show(ctx, name); {
		case err == nil:
			l.Containers = append(l.Containers, found...)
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
	if e.Addresses != nil { // as warnings, because scripts parse the list
		var only []api.Container
		if len(q.Names) > 0 {
			only = append([]api.Container{}, l.Containers...)
		}
		l.Warnings = append(l.Warnings, e.Addresses.Report().Duplicates(only)...)
	}
	return l, nil
}
