package containers

import (
	"context"
	"slices"

	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
)

// An engine that moves a leased interface into a container reveals that container only once it runs.

// EnterPort intercepts the queries in the namespace of a leased port, if that namespace exists. The container is not known yet.
func (cs *Containers) EnterPort(p ports.Port, t runtime.Target) {
	if !t.ID.IsZero() && !cs.Cfg.Engines.WithoutDNS && p.Endpoint.Driver.HasNames() {
		cs.Ports.Enter(p.Endpoint.ID, t)
	}
}

// AssignPort assigns the leased port p of the endpoint e to its running container, and registers the names.
func (cs *Containers) AssignPort(ctx context.Context, c runtime.Container, e runtime.Endpoint, p ports.Port) error {
	t, err := cs.ResolvePID(c.PID)
	if err != nil {
		return err
	}
	cs.identify(c)
	cs.noteFixed(c.ID, p.Segment, e.Fixed)
	cs.keep(c, p.Endpoint, e.Fixed)
	named := c
	named.Aliases = cs.endpointAliases(c, e)
	names := cs.namesOf(named)
	p.ID = c.ID
	defer cs.describePorts(ctx, p)
	done, err := cs.admit(ctx, p, &c, names)
	if err != nil {
		return err
	}
	defer done()
	if now, ours := cs.Ports.Endpoint(e.ID); !ours || now.Unwired { // it has left the network meanwhile
		return nil
	}
	cs.Ports.Assign(e.ID, c.ID)
	cs.EnterPort(p, t)
	cs.endWithdrawals(func(w *withdrawal) bool { return w.Port.ID == c.ID && w.Network == e.Network && w.Reset })
	if _, err := cs.Ports.Moved(ctx, e.ID, ports.Placement{Target: t}); err != nil {
		return err
	}
	if r, _ := cs.recordOf(c.ID); cs.usesNames(c, r) {
		cs.Ports.TakeQueries(e.ID) // an earlier daemon may have left them alone
	} else if err := cs.Ports.LeaveQueries(ctx, t); err != nil {
		return err
	}
	if err := cs.claimAttached(ctx, c); err != nil {
		return err
	}
	return cs.register(ctx, c.ID, &named, names, p.Addresses)
}

// endpointAliases returns a container's aliases in the network of e. They include its name if it is registered under its host name.
func (cs *Containers) endpointAliases(c runtime.Container, e runtime.Endpoint) []string {
	aliases := slices.Clone(e.Aliases)
	r, _ := cs.recordOf(c.ID)
	for _, name := range cs.ownNames(runtime.Container{Name: c.Name, Labels: c.Labels}) {
		if !cs.sameName(name, cs.ownName(c, r)) && !cs.hasName(aliases, name) {
			aliases = append(aliases, name)
		}
	}
	return aliases
}
