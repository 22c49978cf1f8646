package containers

import (
	"context"
	"errors"
	"net/netip"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
)

// Namespace implements endpoints.Wiring.
func (cs *Containers) Namespace(ctx context.Context, path, owner string) (runtime.Target, error) {
	t, err := cs.Resolve(path)
	if err == nil {
		_, err = cs.resolveOwner(ctx, t, owner) // releases an earlier namespace with the same number
	}
	return t, UserError(err)
}

// NameServers implements endpoints.Wiring.
func (cs *Containers) NameServers() (servers []netip.Addr, search []string) {
	at := cs.NameServer()
	if !at.IsValid() {
		return nil, nil
	}
	return []netip.Addr{at}, []string{cs.Cfg.Names.Domain.String()}
}

// JoinPort implements endpoints.Wiring.
func (cs *Containers) JoinPort(ctx context.Context, r ports.Request, req api.EndpointRequest) error {
	defer cs.ReportUse()
	if req.AddressOnly {
		return cs.Ports.Reserve(r)
	}
	var routes []runtime.NextHop
	for _, route := range r.Endpoint.Reply.Routes {
		routes = append(routes, runtime.NextHop(route))
	}
	if len(routes) > 0 && cs.Bridge == nil {
		return api.Invalid("routes of a network need the rights of root: create it again without them")
	}
	c := runtime.Container{ID: r.Owner, Name: req.Name, Aliases: req.Aliases, Labels: req.Labels}
	if had, known := cs.recordOf(c.ID); known && c.Labels[filter.UnknownLabel] != "" { // labels never change
		c.Labels = had.Labels
	}
	if err := cs.ClaimService(ctx, c, r.Segment); err != nil {
		return err
	}
	cs.identify(c)
	cs.noteFixed(c.ID, r.Segment, len(req.Addresses) > 0)
	_, pod := api.PodOf(req.Labels, nil) // a cluster has its own names
	r.Queries.Intercepted = !req.NoNames && !pod && cs.usesNames(c, record{})
	r.Queries.QueryRoute = r.Queries.Intercepted && cs.networkOf(r.Segment, r.Endpoint).Internal
	var names []string
	if !req.NoNames {
		names = cs.namesOf(c)
	}
	done, err := cs.attach(ctx, r, &c, names)
	if err != nil {
		cs.forgetUnowned(r.Owner)
		return err
	}
	defer done()
	cs.keep(c, r.Endpoint, false)
	cs.describePorts(ctx, r.Port())
	if err := cs.Bridge.AddRoutes(r.Target, req.Interface, routes); err != nil || req.NoNames {
		return err
	}
	return cs.register(ctx, r.Owner, &c, names, r.Addresses)
}

// AdoptMAC implements endpoints.Wiring.
func (cs *Containers) AdoptMAC(ctx context.Context, p ports.Port, mac runtime.MAC) error {
	if err := cs.Ports.AdoptMAC(ctx, p.Endpoint.ID, mac); err != nil || cs.Bridge == nil {
		return err
	}
	return errors.Join(cs.Bridge.RenewLinkLocal(p.Target, p.MAC, mac), cs.Bridge.AnnounceIn(p.Target, mac))
}

// Pods lists the pods that have an interface.
func (cs *Containers) Pods() (out []api.PodAddresses) {
	for _, p := range cs.Ports.All() {
		r, _ := cs.recordOf(p.ID)
		if pod, is := api.PodOf(r.Labels, p.Endpoint.Addresses); is && p.Endpoint.Driver == ports.Plugin {
			out = append(out, pod)
		}
	}
	return out
}

// JoinedByPlugin reports whether a network plugin attached a container, or the one whose namespace it shares. Hooks and labels add nothing
// to such a container.
func (cs *Containers) JoinedByPlugin(c runtime.Container) bool {
	if r, _ := cs.recordOf(c.ID); len(r.Places) > 0 { // also attached by hand
		return false
	}
	if cs.Ports.Uses(c.ID, ports.Plugin) {
		return true
	}
	t, err := cs.ResolvePID(c.PID)
	return err == nil && cs.Ports.Uses(cs.Ports.OwnerIn(t), ports.Plugin)
}
