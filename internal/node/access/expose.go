package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// OwnerID is the owner ID of the host's own addresses.
const OwnerID = api.HostOwner

// ExposureConfig holds the settings and dependencies of an Exposure.
type ExposureConfig struct {
	Addresses   config.AddressConfig
	KeepSources bool // see runtime.Exposure
	OnDemand    bool // commands and services may expose the host in the default network

	Store     *store.Store
	Records   *inventory.Records
	Sequence  *attach.Sequence
	Stack     wiring.Stack
	Allocator *addresses.Allocator // nil if addresses are not allocated
	Subnets   *addresses.Subnets   // likewise
	Names     *names.Server        // nil if names are not served
	Catalogue Catalogue
	PortsAt   func(netip.Addr) []ports.Port // returns the containers' interfaces that have an address
	Log       *slog.Logger
}

// Catalogue is the list of networks that all hosts agree on.
type Catalogue interface {
	List() networks.List
	// Watch signals changes of List until stop is called.
	Watch() (changed <-chan struct{}, stop func())
}

// Exposure manages the host's memberships of networks.
type Exposure struct {
	cfg      ExposureConfig
	view     atomic.Pointer[View]
	onChange []func()
	urgent   urgency

	lock     *semaphore.Weighted // guards the fields below; unlike a mutex, waiting for it ends with a context
	saved    Saved
	restored bool
}

// openExposure takes over the result of recall. It holds the segments of the host's interfaces, so that those outlive a restart.
func openExposure(cfg ExposureConfig, saved Saved) *Exposure {
	e := &Exposure{cfg: cfg, saved: saved, lock: semaphore.NewWeighted(1)}
	e.view.Store(&View{})
	all := saved.sorted()
	all[0].pool = rangePool{&e.cfg}
	all[0].wired = common(all[0].addresses(), all[0].wired)
	for _, m := range all[1:] {
		m.pool = subnetPool{&e.cfg}
		if _, err := e.repair(m); err != nil {
			cfg.Log.Warn("cannot take over the host's interfaces in separate networks; it joins them again", "err", err)
		}
	}
	return e
}

// member returns the membership of a network, which it adds if necessary. "" is the default network.
func (e *Exposure) member(network string) *membership {
	if e.saved.members[network] == nil {
		e.saved.members[network] = &membership{network: network, pool: subnetPool{&e.cfg}}
	}
	return e.saved.members[network]
}

// Network returns the network with a name. That of the default network is the zero value.
func (e *Exposure) Network(name string) (networks.Network, error) {
	all := e.cfg.Catalogue.List()
	switch found := all.Find(name); {
	case name == "" || name == networks.Default:
		return networks.Network{}, nil
	case found == nil || found.Name != name: // services and memberships follow a network by its name
		return networks.Network{}, api.NoNetwork(name, all.Names())
	case found.Fault != "":
		return networks.Network{}, api.Invalid(found.Fault)
	default:
		return *found, nil
	}
}

// membershipsFor returns the memberships that a request concerns, beginning with that of the default network. For each shared network among
// names, it adds the subnet to specs. A network that is unusable counts as separate, and causes the error.
func (e *Exposure) membershipsFor(names []string, specs *[]api.AddressSpec) (list []string, err error) {
	for _, name := range names {
		switch net, unusable := e.Network(name); {
		case unusable != nil || net.Segment != 0:
			list = append(list, name)
			err = cmp.Or(err, unusable)
		case len(net.Subnets()) == 0:
			*specs = append(*specs, api.AddressSpec{Allocate: true})
		default:
			*specs = append(*specs, api.AddressSpec{Allocate: true, Prefix: net.Subnet})
		}
	}
	if len(*specs) > 0 {
		list = slices.Insert(list, 0, "")
	}
	return list, err
}

// Expose implements api.Expose without its ports. If it fails, it removes what it has added.
func (e *Exposure) Expose(ctx context.Context, req api.ExposeRequest) (api.AttachReply, error) {
	return e.ExposeFor(ctx, req, func() ([]string, error) { return nil, nil })
}

// ExposeFor is like Expose with a last step, which runs without the lock.
func (e *Exposure) ExposeFor(ctx context.Context, req api.ExposeRequest, last func() (warnings []string, err error)) (reply api.AttachReply, err error) {
	list, err := e.membershipsFor(req.Networks, &req.Addresses)
	if err := cmp.Or(e.cfg.Names.Check(req.Names), err); err != nil {
		return reply, err
	}
	if len(req.Addresses) == 0 && (req.WithoutMasquerade || len(req.Import) > 0) {
		return reply, api.Invalid("--without-masquerade and --import are for the default network; the host is no router for a separate one")
	}
	var undo []func(context.Context) error
	err = e.patiently(ctx, func() error {
		reply.Addresses = nil
		for _, network := range list {
			m := e.member(network)
			before := m.snapshot()
			one, err := e.expose(ctx, m, req, true)
			if err != nil {
				return err
			}
			edit := retraction(before, m.snapshot())
			undo = append(undo, func(ctx context.Context) error {
				_, err := e.retract(ctx, e.member(network), edit)
				return err
			})
			reply.Addresses = append(reply.Addresses, one.Addresses...)
			reply.Warnings = append(reply.Warnings, one.Warnings...)
		}
		return nil
	})
	if err == nil {
		var warnings []string
		warnings, err = last()
		reply.Warnings = slices.Concat(reply.Warnings, warnings, e.cfg.Names.Foreign(req.Names))
	}
	if err == nil {
		failure.Note(e.cfg.Log, nil, textUnreadable)
		return reply, nil
	}
	ctx = context.WithoutCancel(ctx)
	for _, step := range slices.Backward(undo) {
		if err := e.locked(ctx, func() error { return step(ctx) }); err != nil {
			e.cfg.Log.Warn("cannot restore the host's previous exposed addresses", "err", err)
		}
	}
	return api.AttachReply{}, err
}

// expose grants the share of a request that concerns one membership. It changes nothing if it fails. patient makes its
// source yielding.
func (e *Exposure) expose(ctx context.Context, m *membership, req api.ExposeRequest, patient bool) (reply api.AttachReply, err error) {
	plain := slices.Clone(m.Plain)
	net, err := e.follow(ctx, m)
	if err == nil {
		add := m.pool.asked(m, net, req)
		if patient {
			add.source = yielding{add.source, &e.urgent}
		}
		reply.Warnings, err = e.join(ctx, m, net, add)
	}
	if err != nil {
		_ = e.endUnwanted(ctx, m) // Run tries again
		return reply, err
	}
	if m.fault != nil {
		_, _ = e.sync(ctx, m) // the cause may have gone for the rest of the membership too
	} else {
		m.joined = e.restored
	}
	for _, at := range runtime.Remove(plain, m.Plain) {
		reply.Warnings = append(reply.Warnings,
			fmt.Sprintf("this host masquerades for %s again; repeat --without-masquerade to keep that off", at.Masked()))
	}
	reply.Addresses = m.held()
	if m.isDefault() {
		reply.Addresses = m.Places.Given(req.Addresses)
	}
	return reply, nil
}

// retraction returns the edit that takes back the change between two snapshots, and leaves later changes alone.
func retraction(before, after *membership) func(*state) {
	return func(s *state) {
		if before.isDefault() {
			s.drop(runtime.Remove(after.held(), before.held()))
		}
		s.Exposed = s.Exposed && before.Exposed
		s.Named = slices.DeleteFunc(s.Named, func(x named) bool { return slices.Contains(after.Named, x) && !slices.Contains(before.Named, x) })
		s.Plain = runtime.Remove(s.Plain, runtime.Remove(after.Plain, before.Plain))
		s.Plain = runtime.Add(s.Plain, common(runtime.Remove(before.Plain, after.Plain), s.Places.Addresses()))
	}
}

// retract is leave for what the user has asked for. The host stays in a separate network while a service or an open connection needs it.
func (e *Exposure) retract(ctx context.Context, m *membership, edit func(*state)) ([]string, error) {
	m.visits.forget()
	next := m.snapshot()
	edit(&next.state)
	stays := next.wanted() || m.visits.active()
	warnings, err := e.leave(ctx, m, func(s *state) {
		edit(s)
		if !stays {
			s.vacate()
		}
	})
	return warnings, cmp.Or(err, e.endUnwanted(ctx, m))
}

// Hide implements api.Hide without its ports.
func (e *Exposure) Hide(ctx context.Context, req api.HideRequest) (reply api.AttachReply, err error) {
	list, _ := e.membershipsFor(req.Networks, &req.Addresses) // the host may wait for a network that has gone
	asked, err := e.cfg.Allocator.Held(ctx, OwnerID, req.Addresses)
	if err != nil {
		return reply, err
	}
	err = e.urgently(ctx, func() error {
		for _, network := range list {
			if _, err := e.Network(network); err != nil && e.saved.members[network] == nil {
				return err
			}
			m := e.member(network)
			hidden := m.held()
			edit := func(s *state) {
				s.Exposed = false
				s.Named = nil
			}
			if m.isDefault() {
				hidden = common(asked, hidden)
				edit = func(s *state) {
					s.Withdrawn = nil
					s.drop(hidden)
				}
				reply.Warnings = addresses.Lacking("this host", req.Addresses, hidden, e.cfg.Addresses.DefaultSubnet)
			} else if !m.Exposed {
				reply.Warnings = append(reply.Warnings, "this host was not exposed in the network "+network)
			}
			warnings, err := e.hide(ctx, m, edit)
			if err != nil {
				return err
			}
			reply.Warnings = append(warnings, reply.Warnings...)
			reply.Addresses = append(reply.Addresses, hidden...)
		}
		failure.Note(e.cfg.Log, nil, textUnreadable)
		return nil
	})
	return reply, err
}

// hide is retract for a change that must survive a crash. It changes nothing if it cannot save that.
func (e *Exposure) hide(ctx context.Context, m *membership, edit func(*state)) ([]string, error) {
	before := m.clone()
	edit(&m.state)
	err := e.save(m)
	m.state = before
	if err != nil {
		e.keep(m)
		return nil, err
	}
	return e.retract(ctx, m, edit)
}

// noAddress begins the errors of commands that need the host in the default network.
const noAddress = "this host has no address on the network: "

// Demand gives the host an address in the default network if it has none, and ExposureConfig.OnDemand allows that.
func (e *Exposure) Demand(ctx context.Context) error {
	switch {
	case len(e.Exposed()) > 0 || !e.cfg.OnDemand:
		return nil
	case e.cfg.Allocator == nil:
		return api.Invalid(noAddress + "'weave expose ADDRESS/LENGTH' first, with a free one (addresses are not allocated here)")
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(exposeTimeout, func() { // not a deadline: there are reasons only while the request waits
		reason := cmp.Or(strings.Join(e.cfg.Allocator.Reasons(OwnerID), "; "), "the other peers have not answered yet")
		cancel(api.Invalid(noAddress + reason + "; 'weave expose' waits for that"))
	})
	defer late.Stop()
	_, err := e.Expose(ctx, api.ExposeRequest{Addresses: []api.AddressSpec{{Allocate: true}}})
	if timeout, ok := errors.AsType[*api.Error](context.Cause(ctx)); ok && err != nil {
		return timeout
	}
	return err
}
