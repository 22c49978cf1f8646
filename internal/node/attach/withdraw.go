package attach

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/ipam"
	"weave.example/weave/runtime"
)

// holdTimeout limits holdBriefly.
const holdTimeout = 250 * time.Millisecond

// holdBriefly is Hold for a host that is joining. It gives up, because the holder may wait for an address that comes only after the join.
func (l *Withdrawals) holdBriefly(ctx context.Context, id string) (release func(), held bool) {
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()
	release, err := l.Records.Hold(ctx, id)
	return release, err == nil
}

// Withdraw removes an owner's interface in a segment with its names and addresses, and reports that as a problem.
func (l *Withdrawals) Withdraw(ctx context.Context, owner string, segment uint16, reason string) (err error) {
	if release, held := l.holdBriefly(ctx, l.currentOwner(owner)); held {
		defer release()
	}
	release, err := l.Ways.HoldWiring(ctx)
	if err != nil {
		return err
	}
	defer release()
	for _, p := range l.Ports.Of(l.currentOwner(owner)) {
		if p.Segment == segment {
			err = errors.Join(err, l.withdraw(ctx, p, reason))
		}
	}
	return err
}

// currentOwner returns the container's ID for that of an endpoint whose container has become known, and any other owner ID as it is.
func (l *Withdrawals) currentOwner(id string) string {
	if p, found := l.Ports.Endpoint(id); found {
		return p.OwnerID()
	}
	return id
}

func (l *Withdrawals) withdraw(ctx context.Context, p ports.Port, reason string) error {
	owner := p.OwnerID()
	if id := l.Networks.ID(p.Endpoint); id != "" {
		if err := addresses.Abandon(l.Store, id); err != nil {
			return err
		}
	}
	w := l.withdrawalOf(ctx, p, reason)
	text, _ := json.Marshal(w) // cannot fail with these types
	if err := l.Store.Put(w.key(), text); err != nil {
		return err
	}
	l.byKey.Store(w.key(), w)
	if err := l.removePort(ctx, p); err != nil {
		l.end(func(other *withdrawal) bool { return other == w })
		return fmt.Errorf("remove the interface of %s: %w", w.Record.Name, err)
	}
	for _, id := range l.Records.Sharing(owner) {
		l.Names.UnregisterNames(ctx, id, p.Addresses)
		l.Records.ForgetAddresses(id, func(a netip.Prefix) bool { return slices.Contains(p.Addresses, a) })
	}
	if p.Segment == 0 {
		l.Addresses.GiveBack(ctx, owner, p.Addresses)
	}
	return errors.Join(l.Releaser.Removed(ctx, p, false), l.Subnets.Free(ctx, p.Endpoint.Addresses...))
}

func (l *Withdrawals) removePort(ctx context.Context, p ports.Port) error {
	if p.Endpoint.ID == "" {
		return l.Ports.Detach(ctx, p.Target, p.Segment, nil)
	}
	_, err := l.Ports.Release(ctx, p.Endpoint.ID)
	return err
}

// withdrawalOf describes a port that is about to be removed.
func (l *Withdrawals) withdrawalOf(ctx context.Context, p ports.Port, reason string) *withdrawal {
	r, recorded := l.Records.Get(p.OwnerID())
	if !recorded {
		r = l.inferRecord(ctx, p)
	}
	r.Name = cmp.Or(r.Name, p.Target.Text)
	network := cmp.Or(l.Networks.Of(p.Segment, p.Endpoint).Name, l.Networks.NameOf(p.Segment))
	return &withdrawal{Boot: ports.BootID(), Since: time.Now(), Port: p, Network: network, Reason: reason, Record: r}
}

// inferRecord returns the record that would attach a plain namespace as it is.
func (l *Withdrawals) inferRecord(ctx context.Context, p ports.Port) inventory.Record {
	r := inventory.Record{MAC: p.MAC, MTU: p.MTU, NoMulticastRoute: !p.MulticastRoute, WithoutDNS: !p.Intercepted}
	held, _ := l.holdings(ctx) // without them, all addresses count as chosen
	for _, a := range runtime.Remove(p.Addresses, l.Cfg.Addresses.Beside(p.Addresses)) {
		spec := api.AddressSpec{Prefix: a}
		for _, h := range held {
			if h.OwnerID == p.OwnerID() && h.CIDR == a && !h.Chosen {
				spec = api.AddressSpec{Allocate: true, Prefix: a.Masked()}
			}
		}
		if spec.Allocate && spec.Prefix == l.Cfg.Addresses.DefaultSubnet { // which may change
			spec.Prefix = netip.Prefix{}
		}
		r.Add([]api.AddressSpec{spec}, l.Names.At(p.OwnerID(), a.Addr()))
	}
	return r
}

// Renew attaches a withdrawn owner again, and returns its first address. It refuses if an engine or the user has chosen the addresses.
func (l *Withdrawals) Renew(ctx context.Context, owner string, segment uint16) (netip.Prefix, error) {
	release, err := l.Records.Hold(ctx, owner)
	if err != nil {
		return netip.Prefix{}, err
	}
	defer release()
	list := l.awaitIdentified(ctx, func(w *withdrawal) bool {
		return (w.key() == withdrawalKey(owner, segment) || w.Port.Endpoint.ID == owner) && l.lasts(w)
	})
	if len(list) == 0 {
		return netip.Prefix{}, api.Invalid("it has stopped, or is attached already")
	}
	w := list[0]
	if w.Port.Endpoint.ID != "" || segment != 0 || w.Record.Places.Chosen() {
		return netip.Prefix{}, api.Invalid(l.remedy(w))
	}
	p := inventory.Location{Target: w.Port.Target, Owner: owner, NameOwner: owner}
	r, recorded := l.Records.Get(owner)
	if recorded {
		p.Container = l.containerOf(ctx, owner, r)
	} else {
		r = w.Record
		r.Places = slices.Clone(r.Places)
	}
	if err := l.Ways.Join(ctx, p, &r); err != nil {
		return netip.Prefix{}, fmt.Errorf("%w; correct that, and %s", err, l.remedy(w))
	}
	for _, id := range l.Records.Sharing(owner) {
		if other, _ := l.Records.Get(id); id != owner && len(other.Places) > 0 {
			p.NameOwner = id
			p.Container = l.containerOf(ctx, id, other)
			if p.Container.Running {
				err = errors.Join(err, l.Ways.Join(ctx, p, &other))
			}
		}
	}
	return r.Places[0].Got, err
}

// containerOf describes a recorded container as its engine does. If that does not answer, the container is assumed to run.
func (l *Withdrawals) containerOf(ctx context.Context, id string, r inventory.Record) *runtime.Container {
	if e := l.Engines.Named(r.Engine); e != nil {
		if c, err := e.Inspect(ctx, id); err == nil {
			return &c
		}
	}
	return &runtime.Container{ID: id, Name: r.Name, Engine: r.Engine, Labels: r.Labels, Running: true}
}

// ReleaseIdle frees the addresses and tickets that no interface uses. Stopped containers will not return to those that are taken. A
// container that is starting loses only those.
func (l *Withdrawals) ReleaseIdle(ctx context.Context, taken func(segment uint16, a netip.Addr) bool) error {
	if _, err := l.Releaser.Reap(ctx, ""); err != nil {
		return err
	}
	known := l.Networks.List()
	lost := func(p netip.Prefix) bool {
		var segment uint16
		if n := known.Home(p.Addr()); n != nil {
			segment = n.Segment
		}
		return len(l.Ports.At(p.Addr())) == 0 && taken(segment, p.Addr())
	}
	held, err := l.holdings(ctx)
	if err != nil {
		return err
	}
	owners := l.Records.IDs()
	for _, h := range held {
		if h.Container && (runtime.IsEngineID(h.OwnerID) || strings.HasPrefix(h.OwnerID, "net:[")) {
			owners = append(owners, h.OwnerID)
			if lost(h.CIDR) {
				l.Addresses.GiveBack(ctx, h.OwnerID, []netip.Prefix{h.CIDR})
			}
		} else if lost(h.Address()) {
			if err := l.Subnets.Revoke(ctx, h.Address()); err != nil {
				return err
			}
		}
	}
	for _, id := range owners {
		release, idle := l.holdBriefly(ctx, id)
		if !idle {
			continue
		}
		l.Records.ForgetAddresses(id, lost)
		if !l.Ports.Has(id) {
			_ = l.Addresses.Release(ctx, id, false) // fails only when ctx ends
		}
		release()
	}
	return l.Releaser.Settle(ctx)
}

// holdings returns the allocator's holdings, if there is one.
func (l *Withdrawals) holdings(ctx context.Context) ([]ipam.Holding, error) {
	if l.Addresses == nil {
		return nil, nil
	}
	return l.Addresses.Holdings(ctx)
}
