package containers

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"

	"weave.example/weave/runtime"
)

// followRename gives a container the name that it has in its engine now.
func (cs *Containers) followRename(ctx context.Context, l *engine, id, was string) {
	// One rename at a time, or an older name might come last. The container itself is not held yet: Podman's answer may wait for its hook.
	release, err := cs.Hold(ctx, "rename "+id)
	if err != nil {
		return
	}
	defer release()
	c, err := l.edge.Inspect(ctx, id)
	if err == nil {
		err = cs.rename(ctx, l, c, was)
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, runtime.ErrNoContainer) {
		cs.Log.Warn("a renamed container has not got its new name", "id", id, "err", err)
	}
}

// rename replaces the name that was derived from a container's earlier one: was, or for "" the recorded one.
// Aliases and names added by hand stay.
func (cs *Containers) rename(ctx context.Context, l *engine, c runtime.Container, was string) error {
	release, err := cs.Hold(ctx, c.ID)
	if err != nil {
		return err
	}
	defer release()
	r, known := cs.recall(c.ID)
	if !known && c.Shimmed() { // it has not run yet, but has its host name
		r, known = record{Engine: c.Engine, Name: c.Name, Ident: c.ID}, true
	}
	was = cmp.Or(was, r.Name)
	owned := r.Engine == l.Name || r.Engine == "" && l.RenamesPlugins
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
	cs.remember(c.ID, r)
	return nil
}
