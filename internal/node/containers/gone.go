package containers

import (
	"context"
	"errors"
	"slices"
	"time"

	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/ticker"
	"weave.example/weave/runtime"
)

const (
	reapInterval   = 5 * time.Second // between searches for vanished namespaces
	settleInterval = time.Minute     // between searches for addresses without a port
)

// Reap releases an owner's ports whose namespaces are gone; "" means all owners. It reports whether there were any.
func (cs *Containers) Reap(ctx context.Context, owner string) (found bool, err error) {
	lost := cs.Ports.Lost(owner)
	for _, p := range lost {
		err = errors.Join(err, cs.released(ctx, p, true))
	}
	return len(lost) > 0, err
}

// ReleasePort implements endpoints.Wiring.
func (cs *Containers) ReleasePort(ctx context.Context, endpoint string) error {
	cs.endWithdrawals(ofEndpoint(endpoint))
	p, err := cs.Ports.Release(ctx, endpoint)
	if err != nil || p.Endpoint.ID == "" {
		return err
	}
	return cs.released(ctx, p, false)
}

// released frees the names and addresses of a removed port. With a container's last port it frees the container's too.
func (cs *Containers) released(ctx context.Context, p ports.Port, again bool) (err error) {
	cs.ReportUse()
	switch {
	case p.Unwired:
	case !cs.Ports.Has(p.OwnerID()):
		err = cs.releaseContainer(ctx, p.OwnerID(), again)
	default:
		cs.Names.UnregisterNames(ctx, p.OwnerID(), runtime.Remove(p.Addresses, addressesOf(cs.Ports.Of(p.OwnerID()))))
	}
	if p.Endpoint.OwnsAddresses {
		err = errors.Join(err, cs.Subnets.Free(ctx, p.Endpoint.Addresses...))
	}
	return err
}

// ReportUse reports to the catalogue how many containers each network has on this host.
func (cs *Containers) ReportUse() {
	cs.reporting.Lock()
	defer cs.reporting.Unlock()
	use := map[string]int{}
	for _, p := range cs.Ports.Endpoints() {
		use[cs.catalogueID(p.Endpoint)]++
	}
	for _, ids := range []map[string]int{cs.reported, use} {
		for id := range ids {
			if id != "" && use[id] != cs.reported[id] {
				cs.Catalogue.SetUse(id, use[id])
			}
		}
	}
	cs.reported = use
}

// releaseContainer unregisters the names of an owner whose namespace is gone and releases its addresses. If again is set, the container may
// restart, and the allocator keeps the addresses for a while.
func (cs *Containers) releaseContainer(ctx context.Context, owner string, again bool) error {
	cs.Names.UnregisterAll(ctx, owner)
	cs.forgetUnowned(owner)
	return cs.Addresses.Release(ctx, owner, again)
}

// CleanUp periodically releases the resources of containers whose exit was not reported, and finds those that are cut off. It returns
// when ctx ends.
func (cs *Containers) CleanUp(ctx context.Context) error {
	settled := time.Now()
	for range ticker.Every(ctx, reapInterval) {
		_, err := cs.Reap(ctx, "")
		cs.checkClaims()
		cs.identifyWithdrawn(ctx)
		cs.findCutOff()
		cs.Addresses.RefreshKept(ctx)
		due := time.Since(settled) >= settleInterval
		if cs.inspect(ctx, !due); due {
			settled, err = time.Now(), errors.Join(err, cs.settle(ctx))
		}
		if err != nil && ctx.Err() == nil {
			cs.Log.Warn("cannot clean up after stopped containers; their addresses may stay allocated", "err", err)
		}
	}
	return nil
}

// settle frees the addresses of engines' networks that no port uses.
func (cs *Containers) settle(ctx context.Context) error {
	if cs.ReportUse(); cs.Subnets == nil {
		return nil
	}
	return cs.Subnets.FreeUnused(ctx)
}

// Adopt claims the addresses of all attached ports, with or without a record, and releases those of namespaces that vanished while no
// daemon ran. host is the owner ID of the host's own addresses. Adopt must be called before any attach.
func (cs *Containers) Adopt(ctx context.Context, host string) error {
	if cs.Addresses == nil {
		return cs.settle(ctx)
	}
	err := errors.Join(cs.settle(ctx), cs.adoptRecorded(ctx, host))
	cs.describePorts(ctx, cs.Ports.Endpoints()...)
	cs.Addresses.RefreshKept(ctx)
	cs.inspection.mu.Lock()
	cs.inspection.host = host
	cs.inspection.mu.Unlock()
	cs.inspect(ctx, false)
	return err
}

// adoptRecorded is the part of Adopt that follows from the records.
func (cs *Containers) adoptRecorded(ctx context.Context, host string) error {
	alive := map[string]bool{}
	for _, at := range cs.Ports.All() {
		alive[at.OwnerID()] = true
		for _, p := range at.Addresses {
			fromSubnets := at.Endpoint.Allocated() && slices.Contains(at.Endpoint.Addresses, p)
			if at.Segment != 0 || fromSubnets || !p.Addr().Is4() && cs.Cfg.Addresses.V6.IsValid() && cs.Cfg.Addresses.V6.Contains(p.Addr()) {
				continue
			}
			if err := cs.Addresses.ClaimFor(ctx, at.OwnerID(), p, true, true); err != nil {
				cs.Log.Warn("an attached address cannot be claimed", "address", p, "owner", at.OwnerID(), "err", err)
			}
		}
	}
	all, err := cs.Addresses.Holdings(ctx)
	if err != nil {
		return err
	}
	for _, h := range all {
		if h.Container && !alive[h.OwnerID] && h.OwnerID != host {
			_, again := cs.recordOf(h.OwnerID) // it may already be running again
			if err := cs.Addresses.Release(ctx, h.OwnerID, again); err != nil {
				return err
			}
		}
	}
	return nil
}

// defaultPort returns an owner's port on the default network.
func (cs *Containers) defaultPort(owner string) (ports.Port, bool) {
	for _, p := range cs.Ports.Of(owner) {
		if p.Segment == 0 && !p.Unplaced() {
			return p, true
		}
	}
	return ports.Port{}, false
}
