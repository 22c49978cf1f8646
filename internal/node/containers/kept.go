package containers

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/node/ports"
	"weave.example/weave/ipam"
	"weave.example/weave/runtime"
)

// maxUnwatched limits the records of stopped containers whose removal no engine may report.
const maxUnwatched = 1024

// keep records the addresses that a network driver gave a container, if it can return to them. It does if its engine asks for fixed ones.
// They replace its earlier ones in the same subnets.
func (cs *Containers) keep(c runtime.Container, e ports.Endpoint, fixed bool) {
	id, list := c.ID, e.Addresses
	r, known := cs.recordOf(id)
	if !known || !fixed && !slices.ContainsFunc(cs.quirks, func(q engineQuirks) bool { return q.Returns(c, e) }) {
		return
	}
	r.Had = append(slices.DeleteFunc(r.Had, func(had netip.Prefix) bool { return runtime.InSubnet(list, had).IsValid() }), list...)
	slices.SortFunc(r.Had, netip.Prefix.Compare)
	if r.Engine == "" {
		r.Joined = time.Now().Unix()
	}
	cs.saveRecord(id, r)
	if ids := cs.unwatched(); len(ids) > maxUnwatched {
		joined := func(id string) int64 { r, _ := cs.recordOf(id); return r.Joined }
		cs.deleteRecord(slices.MinFunc(ids, func(a, b string) int { return cmp.Compare(joined(a), joined(b)) }))
	}
}

// Had implements endpoints.Wiring.
func (cs *Containers) Had(id string) []netip.Prefix {
	r, _ := cs.recordOf(id)
	return r.Had
}

// Kept returns the addresses of all recorded containers, running or not.
func (cs *Containers) Kept() map[netip.Addr]bool {
	cs.recording.Lock()
	defer cs.recording.Unlock()
	all := make(map[netip.Addr]bool, len(cs.records))
	for _, r := range cs.records {
		for _, at := range r.Places {
			all[at.Got.Addr()] = true
		}
		for _, p := range r.Had {
			all[p.Addr()] = true
		}
	}
	return all
}

// KeptInRange returns the addresses that the allocator chooses last.
func (cs *Containers) KeptInRange() map[netip.Addr]bool {
	all := cs.Kept()
	if cs.Subnets != nil {
		cs.Subnets.AddStocked(all)
	}
	return all
}

// unwatched returns the stopped containers that only a network plugin has reported.
func (cs *Containers) unwatched() []string {
	return slices.DeleteFunc(cs.RecordedBy(""), func(id string) bool { return cs.Ports.Has(id) || len(cs.Had(id)) == 0 })
}

// stoppedInPlugin returns those of unwatched that belong to an engine.
func (cs *Containers) stoppedInPlugin(e *Engine) []string {
	if !e.RenamesPlugins {
		return nil
	}
	return cs.unwatched()
}

// ReleaseIdle frees the addresses and tickets that no interface uses. Stopped containers will not return to those that are taken.
func (cs *Containers) ReleaseIdle(ctx context.Context, taken func(segment uint16, a netip.Addr) bool) error {
	if _, err := cs.Reap(ctx, ""); err != nil {
		return err
	}
	known := cs.Catalogue.List()
	lost := func(p netip.Prefix) bool {
		var segment uint16
		if n := known.Home(p.Addr()); n != nil {
			segment = n.Segment
		}
		return len(cs.Ports.At(p.Addr())) == 0 && taken(segment, p.Addr())
	}
	held, err := cs.holdings(ctx)
	if err != nil {
		return err
	}
	owners := cs.recordedIDs()
	for _, h := range held {
		if h.Container && (runtime.IsEngineID(h.OwnerID) || strings.HasPrefix(h.OwnerID, "net:[")) {
			owners = append(owners, h.OwnerID)
		}
	}
	for _, id := range owners {
		release, idle := cs.holdBriefly(ctx, id)
		if !idle {
			continue
		}
		cs.forgetAddresses(id, lost)
		if !cs.Ports.Has(id) {
			_ = cs.Addresses.Release(ctx, id, false) // fails only when ctx ends
		}
		release()
	}
	return cs.settle(ctx)
}

// holdings returns the allocator's holdings, if there is one.
func (cs *Containers) holdings(ctx context.Context) ([]ipam.Holding, error) {
	if cs.Addresses == nil {
		return nil, nil
	}
	return cs.Addresses.Holdings(ctx)
}
