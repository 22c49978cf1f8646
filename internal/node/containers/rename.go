package containers

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"

	"weave.example/weave/runtime"
)

// followRename updates a container's DNS name to its current name in the engine.
func (cs *Containers) followRename(ctx context.Context, e *engine, id, was string) {
	// Serialize renames, or an older name could be applied last. Do not lock the container itself yet, because Podman's response may wait
	// for its hook.
	release, err := cs.Hold(ctx, "rename "+id)
	if err != nil {
		return
	}
	defer release()
	c, err := e.client.Inspect(ctx, id)
	if err == nil {
		err = cs.rename(ctx, e, c, was)
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, runtime.ErrNoContainer) {
		cs.Log.Warn("a renamed container has not got its new name", "id", id, "err", err)
	}
}

// rename replaces the DNS name derived from the container's earlier name was; "" means the recorded name. Aliases and names added by hand
// stay.
func (cs *Containers) rename(ctx context.Context, e *engine, c runtime.Container, was string) error {
	release, err := cs.Hold(ctx, c.ID)
	if err != nil {
		return err
	}
	defer release()
	r, known := cs.recordOf(c.ID)
	if !known && c.Shimmed() { // it has not run yet, but its host name is already fixed
		r, known = record{Engine: c.Engine, Name: c.Name, Owner: c.ID}, true
	}
	was = cmp.Or(was, r.Name)
	owned := r.Engine == e.Name || r.Engine == "" && e.RenamesPlugins
	if !known || was == c.Name || c.Infra || !owned {
		return nil
	}
	now := cs.ownNames(runtime.Container{Name: c.Name, Labels: c.Labels})
	for _, old := range cs.ownNames(runtime.Container{Name: was, Labels: c.Labels}) {
		isOld := func(name string) bool { return cs.sameName(name, old) }
		if slices.ContainsFunc(now, isOld) {
			continue
		}
		r.Renamed = r.Renamed || c.Shimmed() && (isOld(qualified(c)) || isOld(c.Hostname))
		if slices.ContainsFunc(r.Names, isOld) {
			r.Names = append(slices.DeleteFunc(r.Names, isOld), now...)
		}
		all, err := cs.Names.Registered(c.ID)
		for _, had := range all {
			if err == nil && isOld(had.Name) {
				err = cs.Names.Register(ctx, c.ID, now, []netip.Prefix{netip.PrefixFrom(had.Addr, 0)})
			}
		}
		if err == nil && !slices.ContainsFunc(r.aliases(c), isOld) {
			err = cs.Names.Unregister(ctx, c.ID, old, netip.Addr{})
		}
		if err != nil {
			return err
		}
	}
	r.Name = c.Name
	cs.saveRecord(c.ID, r)
	return nil
}
