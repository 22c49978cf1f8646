package names

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"weave.example/weave/dns/single"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

const (
	// claimRetry is the pause after Follow has failed to make a claim.
	claimRetry = 5 * time.Second
	// projectsKnown is the time after the start by which engines have started their containers, and other hosts have listed theirs.
	projectsKnown = time.Minute
	// disconnected is how long an attached container must lack a network to have left it. No start or connect takes as long.
	disconnected = 30 * time.Second
)

// Check schedules a round of Reap.
func (cs *Claims) Check() {
	if v := cs.Loop.Claims(); len(v.Own) > 0 || v.Former() != nil {
		queue.Wake(cs.due)
	}
}

// Follow takes the names from containers that have lost them, until ctx ends. It also makes the claims of containers that
// have none yet, or that lack the label which their service has on another host.
func (cs *Claims) Follow(ctx context.Context) error {
	for {
		cs.Check()
		var errs []error
		for _, id := range cs.Records.IDs() {
			if _, known := cs.Loop.Claims().Own[id]; !known && cs.Ports.Has(id) {
				c := cs.Records.Container(id)
				c.Aliases = cs.Names.Of(id)
				if err := cs.claimAttached(ctx, c); err != nil && ctx.Err() == nil {
					errs = append(errs, fmt.Errorf("%s: %w", c.Name, err))
				}
			}
		}
		failure.Note(cs.Log, errors.Join(errs...), "cannot claim a container's service, so it may run on another host too")
		var retry <-chan time.Time
		if len(errs) > 0 {
			retry = time.After(claimRetry)
		}
		for id := range cs.Loop.Claims().Own {
			cs.Unname(ctx, id)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-cs.Loop.changed:
		case <-retry:
		}
	}
}

// Reap notes which containers run, and ends the claims of those that are removed and of projects that have ended, until ctx ends.
func (cs *Claims) Reap(ctx context.Context) error {
	var stopped map[string]time.Time // since when, by ID
	var lacking map[single.Retract]time.Time
	began := time.Now()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-cs.due:
		}
		was := stopped
		stopped = map[string]time.Time{}
		for id, one := range cs.Loop.Claims().Own {
			r, _ := cs.Records.Get(id)
			running := cs.Ports.Has(cmp.Or(r.Owner, id)) || cs.Residents.OwnerOf(id) != ""
			if running != one.Running {
				_, _ = cs.Loop.Call(ctx, single.Runs{ID: id, Running: running}) // fails only when ctx ends
			}
			if cs.Ports.Has(id) {
				continue
			}
			stopped[id] = cmp.Or(was[id], time.Now())
			if cs.claimEnds(ctx, one, time.Since(stopped[id])) {
				_, _ = cs.Loop.Call(ctx, single.Release{ID: id})
			}
		}
		lacking = cs.retractLeft(ctx, lacking)
		if cs.Loop.Claims().Former() != nil && time.Since(began) >= projectsKnown {
			_, _ = cs.Loop.Call(ctx, single.Running{Projects: cs.Projects()})
		}
	}
}

// retractLeft takes the networks that attached containers have left out of their claims. It returns since when they lack others, for the
// next call. A claim keeps its project's networks and the default one, to which its container may return. One that a name was moved to keeps
// all, or an earlier holder that has yet to hear of the move would have the name there.
func (cs *Claims) retractLeft(ctx context.Context, was map[single.Retract]time.Time) map[single.Retract]time.Time {
	lacking := map[single.Retract]time.Time{}
	for id, one := range cs.Loop.Claims().Own {
		in := cs.networksOf(id)
		if len(in) == 0 || slices.Contains(in, "") || len(one.Taken()) > 0 {
			continue
		}
		for _, network := range one.Networks {
			left := single.Retract{ID: id, Network: network}
			switch {
			case slices.Contains(in, network) || network == networks.Default || cs.Records.Container(id).OwnsNetwork(network):
			case was[left].IsZero():
				lacking[left] = time.Now()
				time.AfterFunc(disconnected, cs.Check)
			case time.Since(was[left]) < disconnected:
				lacking[left] = was[left]
			default:
				_, _ = cs.Loop.Call(ctx, left) // fails only when ctx ends
			}
		}
	}
	return lacking
}

// claimEnds reports whether the container of a claim is removed, and has passed the claim on to any heir. In doubt the claim stays.
func (cs *Claims) claimEnds(ctx context.Context, one single.Claim, stopped time.Duration) bool {
	if one.Dir != "" && !fileutil.Vanished(one.Dir) {
		return false
	}
	if e := cs.Engines.Of(one.Engine); e.Connected() {
		_, err := e.Recall(ctx, one.ID)
		return errors.Is(err, runtime.ErrNoContainer) && (one.Copy || cs.bequeath(ctx, e, one) == nil)
	}
	return one.Dir != "" || one.Engine == "" && stopped >= unwatchedClaim
}

// bequeath passes a claim on to the engine's other containers of its service. Compose creates a container before it removes the one that it
// replaces, but starts it later.
func (cs *Claims) bequeath(ctx context.Context, e *inventory.Engine, one single.Claim) error {
	inventory, ok := e.Client().(runtime.Inventory)
	if !ok {
		return nil
	}
	all, err := inventory.All(ctx)
	for _, c := range all {
		c.NamedVolume = one.Volume
		if c.ID != one.ID && c.Service() == one.Service && !cs.Ports.Has(c.ID) {
			err = errors.Join(err, cs.claim(ctx, single.Want{Claim: cs.claimOf(c, one.Networks...)}))
		}
	}
	return err
}
