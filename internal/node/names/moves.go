package names

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/dns"
	"weave.example/weave/dns/single"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

// Give decides whether dns-add may give a container a short name. owner has its ports. A single name must be moved to it.
func (cs *Claims) Give(ctx context.Context, c runtime.Container, owner, name string, move bool) (warnings []string, _ error) {
	one := cs.claimOf(c, cs.networksOf(owner)...)
	self := single.Candidate{ID: c.ID, Service: one.Service}
	choice := cs.Loop.Claims().Choose(name, single.Asker{Project: c.Project(), Networks: one.Networks}, nil)
	isOther := func(r dns.Record) bool {
		return r.OwnerID != c.ID && slices.ContainsFunc(cs.Ports.Of(owner), func(p ports.Port) bool { return cs.Names.Shows(p.Segment, netip.Addr{}, r.Addr) })
	}
	switch {
	case choice.Between != nil:
		return nil, api.Invalid(choice.Reason(name) + "; only a container of one of their projects can take it")
	case !move && choice.Single() && !choice.Admits(self):
		return nil, api.Invalid(choice.Reason(name) + "; add --move if " + c.Name + " is to have it instead")
	case !move:
		return nil, nil
	case one.Service == "" || len(one.Networks) == 0:
		return nil, api.Invalid("--move takes a container that is attached, and not one of 'compose run' or of Kubernetes")
	case choice.Single():
		for _, h := range choice.Holders {
			if !h.Reachable {
				warnings = append(warnings, fmt.Sprintf("%s learns of the move when it is reachable; if %s still runs there, stop it", h.Nickname, h.Name))
			}
		}
	case slices.ContainsFunc(cs.Names.Lookup(cs.Names.Cfg.Domain.Complete(name)), isOther):
		return nil, api.Invalid(name + " is no single name, so there is nothing to move; stop its holders, or share it by leaving out --move")
	default: // its host may have been removed
		warnings = []string{fmt.Sprintf("nobody had the single name %s; if that is a typo, run 'weave dns-remove %s -h %[1]s'", name, c.Name)}
	}
	reply, err := cs.Loop.Call(ctx, single.Take{Claim: one, Name: name})
	return warnings, cmp.Or(err, reply.Err)
}

// Waive ends the moves of a short name to a container. An empty ID or name matches all.
func (cs *Claims) Waive(ctx context.Context, id, name string) error {
	for _, one := range cs.Loop.Claims().Own {
		for _, taken := range one.Taken() {
			if one.ID != cmp.Or(id, one.ID) || taken != cmp.Or(name, taken) {
				continue
			}
			reply, err := cs.Loop.Call(ctx, single.Waive{ID: one.ID, Name: taken})
			if err := cmp.Or(err, reply.Err); err != nil {
				return err
			}
		}
	}
	return nil
}

// Taken returns the short names that were moved to a container's service on this host.
func (cs *Claims) Taken(c runtime.Container) []string { return cs.claimOf(c).Taken() }

// Unname unregisters a container's names if it is a copy, and those that were moved away from it.
func (cs *Claims) Unname(ctx context.Context, id string) {
	if why := cs.Refusal(id); why != nil && len(cs.Names.Registered(id)) > 0 {
		cs.Log.Warn("a container loses its names", "id", id, "why", why)
		cs.Names.UnregisterAll(ctx, id)
	}
	for name, m := range cs.Loop.Claims().Own[id].Moves {
		if m.Lost && slices.Contains(cs.Names.Of(id), name) {
			_ = cs.Names.Unregister(ctx, id, cs.Names.Cfg.Domain.Complete(name), netip.Addr{}) // fails only when ctx ends
		}
	}
}

// Describe adds copies, split services and the containers that run without a single name of theirs to the host's problems.
func (cs *Claims) Describe(_ context.Context, d *api.Description) {
	v := cs.Loop.Claims()
	d.AddProblems(api.ProblemSingle, v.Problems()...)
	if cs.Names.Known() { // most doubts end before that
		d.AddProblems(api.ProblemSingle, v.Doubts()...)
	}
	for _, id := range cs.Records.IDs() {
		c := cs.Records.Container(id)
		self := []single.Candidate{{ID: id, Service: c.Service()}}
		by := single.Asker{Project: c.Project(), Networks: cs.networksOf(id)}
		names := cs.Names.Of(id)
		for name := range v.Own[id].Moves {
			if slices.Contains(v.Own[id].Aliases, name) { // otherwise it had the name only by a move
				names = append(names, name)
			}
		}
		slices.Sort(names)
		for _, name := range slices.Compact(names) {
			if choice := v.Choose(name, by, self); !choice.Admits(self[0]) && choice.Unheard == "" { // Doubts describes a wait
				d.AddProblems(api.ProblemSingle, fmt.Sprintf("%s runs without its name: %s. Rename or remove it. If it has the right data, move the name to it: "+
					"weave dns-add %[1]s -h %[3]s --move", c.Name, choice.Reason(name), cs.Names.Cfg.Domain.Complete(name)))
			}
		}
	}
}
