package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

const (
	// repairInterval is how often the memberships are compared with their networks and interfaces.
	repairInterval = 3 * time.Second
	// rejoinDelay is the pause after a failed join that no user waits for.
	rejoinDelay = 10 * time.Second

	notRestored = "cannot expose the host as in the previous run; repeat 'weave expose'"
)

// Restore joins the networks of the previous run. A failure is a problem, and Run tries again. Serve must have been called, or the host
// leaves the networks that only services need.
func (e *Exposure) Restore(ctx context.Context) {
	_ = e.locked(ctx, func() error { // fails only when ctx ends
		e.restored = true
		warnings, err := e.sync(ctx, e.member(""))
		for _, w := range warnings {
			e.cfg.Log.Warn(w, "part", "expose")
		}
		if err != nil && ctx.Err() == nil {
			e.cfg.Log.Warn(notRestored, "err", err)
		}
		return nil
	})
	e.syncAll(ctx, time.Now())
}

// Run follows the networks, repairs the host's interfaces and leaves the networks that are no longer needed, until ctx ends.
func (e *Exposure) Run(ctx context.Context) error {
	changed, stop := e.cfg.Catalogue.Watch()
	defer stop()
	tick := time.NewTicker(repairInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-tick.C:
		}
		e.syncAll(ctx, time.Now())
	}
}

// syncAll is sync for changes that no user waits for.
func (e *Exposure) syncAll(ctx context.Context, now time.Time) {
	_ = e.locked(ctx, func() error { // fails only when ctx ends
		for _, m := range e.saved.sorted() {
			_, missing := e.Network(m.network)
			pausing := missing == nil && m.wanted() && now.Before(m.retry)
			if pausing || m.isDefault() && m.joined { // package wiring repairs the bridge
				continue
			}
			name := cmp.Or(m.network, networks.Default)
			was := m.fault
			warnings, err := e.sync(ctx, m)
			if err != nil && ctx.Err() == nil && (was == nil || was.Error() != err.Error()) {
				e.cfg.Log.Warn("this host is not in a network that it needs", "network", name, "err", err)
			}
			for _, w := range warnings {
				e.cfg.Log.Debug(w, "network", name)
			}
		}
		return nil
	})
}

// sync makes the host a member of a network if that is wanted and possible, and otherwise leaves the network.
func (e *Exposure) sync(ctx context.Context, m *membership) (warnings []string, err error) {
	if !m.wanted() {
		return nil, e.endUnwanted(ctx, m)
	}
	m.retry = time.Time{}
	net, err := e.follow(ctx, m)
	if m.Withdrawn != nil && !m.present() {
		err = api.Invalid(fmt.Sprintf("it has lost its address there, because %s; run 'weave expose --network %s'", m.Withdrawn.Reason, m.network))
	}
	if err == nil {
		if warnings, err = e.complete(ctx, m, net); err != nil {
			m.retry = time.Now().Add(rejoinDelay)
		}
	}
	m.fault = err
	return warnings, err
}

// complete joins a network with all of a membership's state. Once that has succeeded, it only repairs the interface.
func (e *Exposure) complete(ctx context.Context, m *membership, net networks.Network) (warnings []string, err error) {
	var missing []addition
	if !m.joined {
		missing = m.pool.saved(m, net)
	}
	for _, add := range missing {
		more, failed := e.join(ctx, m, net, add)
		warnings = append(warnings, more...)
		err = cmp.Or(err, failed)
	}
	m.joined = err == nil
	if len(missing) == 0 || err != nil { // what is wired needs its rules in any case
		more, failed := e.repair(m)
		warnings = append(warnings, more...)
		err = cmp.Or(err, explainConflict(failed, net))
	}
	return warnings, err
}

// repair sets a membership's interface again. It adds no address, so it does not ask the policy.
func (e *Exposure) repair(m *membership) (warnings []string, err error) {
	if !m.present() {
		return nil, nil
	}
	warnings, err = e.cfg.Stack.Set(e.interfaceOf(m, m.Segment, m.shown))
	if stale := runtime.Remove(m.shown, m.addresses()); err == nil && len(stale) > 0 {
		m.shown = runtime.Remove(m.shown, stale)
		e.keep(m)
	}
	return warnings, err
}

// follow returns a membership's network. It leaves the segment of a network that has been removed or replaced. It stays with a network
// that has lost its name to an older one, as that network's containers do.
func (e *Exposure) follow(ctx context.Context, m *membership) (networks.Network, error) {
	net, err := e.Network(m.network)
	if own := e.cfg.Catalogue.List().Get(m.NetworkID); own != nil && own.Winner != "" && own.Winner == net.ID {
		net = *own
	}
	if err == nil && net.Segment == 0 && !m.isDefault() {
		err = api.Invalid(fmt.Sprintf("the network %s is now part of the default network", m.network))
	}
	fits := slices.EqualFunc(net.Prefixes(), m.held(), func(subnet, p netip.Prefix) bool { return subnet == p.Masked() })
	if m.Segment != 0 && (err != nil || m.Segment != net.Segment || m.joined && !fits) {
		_, failed := e.leave(ctx, m, (*state).vacate)
		err = errors.Join(err, failed)
	}
	if err == nil && m.Segment != 0 && m.NetworkID != net.ID { // an equal network has replaced it, and hosts forget the old ID in time
		m.NetworkID = net.ID
		e.keep(m)
	}
	return net, err
}

// endUnwanted ends a membership unless something needs it.
func (e *Exposure) endUnwanted(ctx context.Context, m *membership) (err error) {
	if m.wanted() {
		return nil
	}
	if m.present() {
		_, err = e.leave(ctx, m, (*state).vacate)
	}
	if !m.present() {
		delete(e.saved.members, m.network)
		e.keep(m)
	}
	return err
}

// visit keeps the host in a separate network until ctx ends, and for visitLinger after that.
func (e *Exposure) visit(ctx context.Context, network string) error {
	if m := e.View().In(network); len(m.Addresses) > 0 && (m.Exposed || m.served) { // no need to wait for another change
		m.visits.begin(ctx)
		return nil
	}
	return e.locked(ctx, func() error {
		m := e.member(network)
		m.visits.begin(ctx)
		if m.joined && m.fault == nil {
			return nil
		}
		_, err := e.sync(ctx, m)
		return err
	})
}

// Serve says into which separate networks services lead. The View then has the fault of each that the host cannot join. Serve waits for
// other changes only if the set is new, and fails only if ctx ends.
func (e *Exposure) Serve(ctx context.Context, names map[string]bool) error {
	if maps.Equal(names, e.View().served()) {
		return nil
	}
	return e.locked(ctx, func() error {
		for name := range names {
			e.member(name)
		}
		for name, m := range e.saved.members {
			if m.served == names[name] {
				continue
			}
			m.served = names[name]
			if e.restored {
				_, _ = e.sync(ctx, m) // it sets the fault
			} else {
				_, _ = e.repair(m) // Restore tries again
			}
		}
		return nil
	})
}
