package ports

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
)

// keySites is the state file's key for the last list of sites. A new daemon takes over the ports with it, so that their routes have no gap
// and SetSites need not enter the namespaces again.
const keySites = "routed-sites"

func (ps *Ports) loadSites() {
	var sites []runtime.Site
	if text, ok := ps.Store.Get(keySites); ok && json.Unmarshal(text, &sites) == nil {
		ps.sites.Store(&sites)
	}
}

// sitesOf returns those of the sites that a port has routes to.
func (p Port) sitesOf(sites []runtime.Site) []runtime.Site {
	if p.Segment != 0 || p.Unwired || p.Unplaced() {
		return nil
	}
	return runtime.SitesFor(p.Addresses, sites)
}

// Sites returns the sites that were last set, possibly by an earlier daemon. The caller must not change the list.
func (ps *Ports) Sites() []runtime.Site {
	if list := ps.sites.Load(); list != nil {
		return *list
	}
	return nil
}

// SetSites replaces the sites that present and future ports on the default network have routes to. It enters only the namespaces whose
// routes change, and lets other changes run in between. If ctx ends first, the next daemon does the rest. It reports the ports that
// fail, and keeps trying.
func (ps *Ports) SetSites(ctx context.Context, sites []runtime.Site) error {
	ps.mu.Lock()
	had, sites := ps.Sites(), slices.Clone(sites)
	if ps.sites.Store(&sites); len(sites) > 0 {
		ps.Store.KeepJSON(keySites, sites)
	} else if len(had) > 0 {
		ps.Store.Keep(store.Save{Key: keySites})
	}
	changed := ps.filter(func(p Port) bool { return !slices.Equal(p.sitesOf(had), p.sitesOf(sites)) })
	ps.mu.Unlock()
	var errs []error
	for _, p := range changed {
		if err := ps.reroute(ctx, p.key()); ctx.Err() != nil {
			return ctx.Err()
		} else if err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// reroute calls mend with the lock held.
func (ps *Ports) reroute(ctx context.Context, k key) error {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.mend(ctx, k)
}
