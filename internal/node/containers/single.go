package containers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"weave.example/weave/dns/single"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/node/queue"
	"weave.example/weave/internal/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// A container claims its service before it gets an interface, and is refused if it is a copy; see package single. A copy that runs all the
// same has no names, and its engine is not asked for them either.

const (
	// claimsTimeout limits the wait for other hosts' claims before a new one is made.
	claimsTimeout = 3 * time.Second
	// unwatchedClaim limits the claim of a stopped container whose removal weave cannot detect.
	unwatchedClaim = time.Minute
)

// networkName returns the name under which services are claimed in a segment. All subnets of a segment see the same names.
func (cs *Containers) networkName(segment uint16) string {
	if segment == 0 {
		return networks.Default
	}
	return cs.Catalogue.List().NameAt(segment, netip.Addr{})
}

// networksOf returns the networkName of each port.
func (cs *Containers) networksOf(list []ports.Port) (names []string) {
	for _, p := range list {
		names = append(names, cs.networkName(p.Segment))
	}
	return names
}

// claimOf returns a container's claim in some networks.
func (cs *Containers) claimOf(c runtime.Container, in ...string) single.Claim {
	had := cs.Singles.Claims().Own[c.ID] // not every caller knows the labels
	on, given := c.Single()
	one := single.Claim{
		ID: c.ID, Name: c.Name, Service: cmp.Or(had.Service, c.Service()), Networks: in, Engine: c.Engine, Dir: c.Dir,
		Single: on || had.Single, Volume: c.NamedVolume && c.Composed() && !given,
	}
	if _, pod := api.PodOf(c.Labels, nil); pod { // a cluster has its own names
		one.Service = ""
	}
	if !c.Started.IsZero() {
		one.Started = c.Started.UnixMilli()
	}
	for _, name := range append([]string{c.Name, cmp.Or(c.Hostname, c.Name)}, c.Aliases...) {
		one.Aliases = append(one.Aliases, strings.ToLower(name))
		for _, e := range c.Endpoints {
			one.Aliases = append(one.Aliases, strings.ToLower(name+"."+e.Network))
		}
	}
	return one
}

// claim records a claim, if it matters. It fails only if a container that may be a copy would go unnoticed.
func (cs *Containers) claim(ctx context.Context, w single.Want) error {
	v := cs.Singles.Claims()
	had, known := v.Own[w.ID]
	strict := w.Single || v.Rival(w.Claim) != nil
	if cs.Singles == nil || w.Service == "" || len(w.Networks) == 0 || !known && !strict && !w.Volume {
		return nil
	}
	for until := time.Now().Add(claimsTimeout); w.Single && w.Starting && !known && time.Now().Before(until); {
		if cs.Names.Known() && cs.Singles.Claims().Complete || !wait.Sleep(ctx, connectPoll) {
			break
		}
	}
	reply, err := cs.Singles.Call(ctx, w)
	if err = cmp.Or(err, reply.Err); err != nil && strict && (!known || had.Copy) {
		return fmt.Errorf("record the host of %s: %w", w.Service, err)
	}
	return nil
}

// Contested reports whether ClaimService may refuse any container.
func (cs *Containers) Contested() bool { return cs.Singles.Claims().Contested() }

// ClaimService claims the service of a container that is about to get an interface in a segment. It fails if the container is a copy.
func (cs *Containers) ClaimService(ctx context.Context, c runtime.Container, segment uint16) error {
	if cs.Singles == nil {
		return nil
	}
	w := single.Want{Claim: cs.claimOf(c, cs.networkName(segment)), Starting: !cs.Ports.Has(c.ID)}
	v := cs.Singles.Claims()
	if !w.Starting && !slices.Contains(v.Own[c.ID].Networks, w.Networks[0]) && v.Rival(w.Claim) != nil { // it keeps its names in its other networks
		return api.Invalid(v.Refusal(w.Claim))
	}
	return cmp.Or(cs.claim(ctx, w), cs.refuseCopy(c.ID))
}

// claimAt is ClaimService for join, which is repeated for running containers. A copy keeps an interface that it has.
func (cs *Containers) claimAt(ctx context.Context, p location) error {
	if p.container == nil {
		return nil
	}
	w := single.Want{Claim: cs.claimOf(*p.container, networks.Default)}
	if hooked := w.Dir != ""; !hooked && cs.Ports.OwnerIn(p.target) != "" {
		return cs.claim(ctx, w)
	}
	w.Starting = w.Started == 0 || w.Started != cs.Singles.Claims().Own[w.ID].Started
	return cmp.Or(cs.claim(ctx, w), cs.refuseCopy(w.ID))
}

// claimAttached claims the service of a container in the networks of its ports.
func (cs *Containers) claimAttached(ctx context.Context, c runtime.Container) error {
	if cs.Singles == nil {
		return nil
	}
	return cs.claim(ctx, single.Want{Claim: cs.claimOf(c, cs.networksOf(cs.Ports.Of(c.ID))...)})
}

// claimHooked adds what a hook knows to a container's claim. The hook of an exit knows only the directory.
func (cs *Containers) claimHooked(ctx context.Context, c runtime.Container) error {
	if c.Running {
		return cs.claimAttached(ctx, c)
	}
	one := cs.Singles.Claims().Own[c.ID]
	one.Dir = c.Dir
	return cs.claim(ctx, single.Want{Claim: one})
}

// claimRenamed moves a container's claim to its new name.
func (cs *Containers) claimRenamed(ctx context.Context, c runtime.Container) error {
	one := cs.claimOf(c, cs.Singles.Claims().Own[c.ID].Networks...)
	one.Service, one.Dir = c.Service(), cs.Singles.Claims().Own[c.ID].Dir
	err := cmp.Or(cs.claim(ctx, single.Want{Claim: one}), cs.claimAttached(ctx, c))
	cs.unnameCopy(ctx, c.ID)
	return err
}

func (cs *Containers) isCopy(id string) bool { return cs.Singles.Claims().Own[id].Copy }

// refuseCopy returns an error for the user if a container is a copy.
func (cs *Containers) refuseCopy(id string) error {
	if v := cs.Singles.Claims(); v.Own[id].Copy {
		return api.Invalid(v.Refusal(v.Own[id]))
	}
	return nil
}

// unnameCopy unregisters a container's names if it is a copy.
func (cs *Containers) unnameCopy(ctx context.Context, id string) {
	if why := cs.refuseCopy(id); why != nil && len(cs.Names.Registered(id)) > 0 {
		cs.Log.Warn("a container loses its names", "id", id, "why", why)
		cs.Names.UnregisterAll(ctx, id)
	}
}

// Barred holds for the names of a copy or a cut-off container in one of the asker's networks, unless a local neighbour has the name too.
func (c asker) Barred(name string) bool {
	for _, p := range c.ports() {
		if slices.ContainsFunc(c.quirks, func(q engineQuirks) bool { return q.Misleads(p.OwnerID(), name) }) {
			return true
		}
	}
	for _, one := range c.Singles.Claims().Own {
		if !one.Copy {
			continue
		}
		short := name
		for _, suffix := range c.Suffixes() {
			if rest, ok := strings.CutSuffix(name, "."+suffix); ok {
				short = rest
			}
		}
		if slices.Contains(one.Aliases, short) && slices.ContainsFunc(c.ports(), func(p ports.Port) bool {
			return slices.Contains(one.Networks, c.networkName(p.Segment)) && len(c.neighbours(p.OwnerID(), short)) == 0
		}) {
			return true
		}
	}
	return false
}

// ClaimsChanged tells the containers that Singles has a new view. It does not block.
func (cs *Containers) ClaimsChanged() {
	queue.Wake(cs.claimsChanged)
	cs.checkClaims()
}

// checkClaims schedules a round of reapClaims.
func (cs *Containers) checkClaims() {
	if len(cs.Singles.Claims().Own) > 0 {
		queue.Wake(cs.claimsDue)
	}
}

// followClaims takes the names from containers that turn out to be copies, until ctx ends. It also makes the claims of containers that an
// earlier release has attached, or that lack the label which their service has on another host.
func (cs *Containers) followClaims(ctx context.Context) {
	for cs.Singles != nil {
		for _, id := range cs.recordedIDs() {
			if _, known := cs.Singles.Claims().Own[id]; !known && cs.Ports.Has(id) {
				r, _ := cs.recordOf(id)
				c := runtime.Container{ID: id, Name: r.Name, Engine: r.Engine, Labels: r.Labels, Aliases: cs.Names.Of(id)}
				if err := cs.claimAttached(ctx, c); err != nil && ctx.Err() == nil {
					cs.Log.Warn("cannot claim a container's service; it may run on another host too", "container", c.Name, "err", err)
				}
			}
			cs.unnameCopy(ctx, id)
		}
		select {
		case <-ctx.Done():
			return
		case <-cs.claimsChanged:
		}
	}
}

// reapClaims notes which containers run, and ends the claims of those that are removed, until ctx ends.
func (cs *Containers) reapClaims(ctx context.Context) {
	var stopped map[string]time.Time // since when, by ID
	for {
		select {
		case <-ctx.Done():
			return
		case <-cs.claimsDue:
		}
		was := stopped
		stopped = map[string]time.Time{}
		for id, one := range cs.Singles.Claims().Own {
			r, _ := cs.recordOf(id)
			running := cs.Ports.Has(cmp.Or(r.Owner, id))
			if running != one.Running {
				_, _ = cs.Singles.Call(ctx, single.Runs{ID: id, Running: running}) // fails only when ctx ends
			}
			if cs.Ports.Has(id) {
				continue
			}
			if stopped[id] = cmp.Or(was[id], time.Now()); cs.claimEnds(ctx, one, time.Since(stopped[id])) {
				_, _ = cs.Singles.Call(ctx, single.Release{ID: id})
			}
		}
	}
}

// claimEnds reports whether the container of a claim is removed, and has passed the claim on to any heir. In doubt the claim stays.
func (cs *Containers) claimEnds(ctx context.Context, one single.Claim, stopped time.Duration) bool {
	if one.Dir != "" && !vanished(one.Dir) {
		return false
	}
	for _, e := range cs.engines {
		if (e.Name == one.Engine || one.Engine == "" && e.RenamesPlugins) && e.state.Load().connected {
			_, err := e.recall(ctx, one.ID)
			return errors.Is(err, runtime.ErrNoContainer) && (one.Copy || cs.bequeath(ctx, e, one) == nil)
		}
	}
	return one.Dir != "" || one.Engine == "" && stopped >= unwatchedClaim
}

// vanished reports whether a directory is missing from its parent. Without the parent, its file system may just not be mounted yet.
func vanished(dir string) bool {
	_, err := os.Stat(dir)
	_, parent := os.Stat(filepath.Dir(dir))
	return errors.Is(err, fs.ErrNotExist) && parent == nil
}

// bequeath passes a claim on to the engine's other containers of its service. Compose creates a container before it removes the one that it
// replaces, but starts it later.
func (cs *Containers) bequeath(ctx context.Context, e *Engine, one single.Claim) error {
	inventory, ok := e.client.(runtime.Inventory)
	if !ok {
		return nil
	}
	all, err := inventory.All(ctx)
	for _, c := range all {
		if c.NamedVolume = one.Volume; c.ID != one.ID && c.Service() == one.Service && !cs.Ports.Has(c.ID) {
			err = errors.Join(err, cs.claim(ctx, single.Want{Claim: cs.claimOf(c, one.Networks...)}))
		}
	}
	return err
}
