package attach

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack/filter"
)

// Deps holds what Ways and the Releaser work with.
type Deps struct {
	Cfg       config.Config
	Records   *inventory.Records
	Ports     *ports.Ports
	Networks  *ports.Networks
	Bridge    *netlink.Host        // nil without root
	Addresses *addresses.Allocator // nil if addresses are not allocated
	Subnets   *addresses.Subnets   // likewise
	Names     *names.Server        // nil if names are not served
	Naming    *names.Registrar
	Log       *slog.Logger
}

// Ways are the ways onto a network for containers and namespaces.
type Ways struct {
	Deps
	Sequence *Sequence
	wiring   *semaphore.Weighted // a request takes one part, and HoldWiring all
	leased   sync.Map            // a *Pending by the ID of its endpoint, until Return
	onAttach []func(t runtime.Target, segment uint16)
}

// newWays returns the ways that take a sequence.
func newWays(parts Deps, s *Sequence) *Ways {
	return &Ways{Deps: parts, Sequence: s, wiring: semaphore.NewWeighted(math.MaxInt64)}
}

// OnAttach subscribes to the namespaces in which weave has completed an interface. It must be called before any loop runs.
func (w *Ways) OnAttach(f func(t runtime.Target, segment uint16)) { w.onAttach = append(w.onAttach, f) }

// Join puts a container or namespace on the default network, as r describes. It completes r with the addresses and the MAC address.
// `weave attach`, labels, hooks and the API proxy end here.
func (w *Ways) Join(ctx context.Context, at inventory.Location, r *inventory.Record) error {
	c := at.Container
	holder := w.Ports.OwnerIn(at.Target)
	if holder == "" {
		w.giveUpShared(ctx, at.Owner, r.Places)
	}
	had, attached := w.Ports.InDefault(holder)
	r.MAC = cmp.Or(had.MAC, r.MAC, ports.NewMAC())
	p, err := w.Sequence.Prepare(ctx, Request{
		Request: ports.Request{
			Owner: at.Owner, Target: at.Target, MAC: r.MAC, Queries: w.queriesFor(at, *r),
			Options: runtime.NetworkOptions{MTU: r.MTU, NoMulticastRoute: r.NoMulticastRoute},
		},
		Container: c,
		Source:    &FromRange{Allocator: w.Addresses, Owner: at.Owner, Port: at.Target.HostPort(), Places: r.Places, Dual: w.Cfg.Addresses.Dual},
		Names:     r.Names,
		Late:      holder != "" && c != nil && c.Dir == "", // a hook, which knows the directory, comes before the program
	})
	if err != nil {
		return err
	}
	w.describe(ctx, at, *r)
	var steps []Step
	if attached {
		steps = append(steps, w.stillAttached(at.Target))
	}
	if c == nil {
		return w.commit(ctx, p, steps...)
	}
	r.Owner = at.Owner
	r.Name = c.Name
	r.Labels = c.Labels
	return w.commit(ctx, p, append(steps, w.record(c.ID, *r), w.writeFiles(*c, *r))...)
}

// JoinSegment puts a container or namespace in a network that has only a number, and so no allocator and no names.
func (w *Ways) JoinSegment(ctx context.Context, c *runtime.Container, r ports.Request) error {
	r.MAC = cmp.Or(r.MAC, ports.NewMAC())
	p, err := w.Sequence.Prepare(ctx, Request{Request: r, Container: c, NoNames: true, Late: true})
	if err != nil {
		return err
	}
	if c == nil || c.ID != r.Owner {
		return w.commit(ctx, p)
	}
	record, _ := w.Records.Get(c.ID)
	record.Identify(*c)
	return w.commit(ctx, p, w.record(c.ID, record))
}

// A Plug is the request of a network plugin that a runtime executes.
type Plug struct {
	ports.Request
	Asked   api.EndpointRequest
	Source  Source // nil if the Addresses are given
	Returns bool   // the container can get its addresses again when it restarts
	// Complete returns the Endpoint once its addresses are known. It may be called again with others.
	Complete func(context.Context, []netip.Prefix) (ports.Endpoint, error)
}

// Plug gives a container the interface that a plugin asks for, or only addresses.
func (w *Ways) Plug(ctx context.Context, q Plug) error {
	defer w.Networks.ReportUse()
	c := runtime.Container{ID: q.Owner, Name: q.Asked.Name, Aliases: q.Asked.Aliases, Labels: q.Asked.Labels}
	if had, known := w.Records.Get(c.ID); known && c.Labels[filter.UnknownLabel] != "" { // labels never change
		c.Labels = had.Labels
	}
	r := Request{Request: q.Request, Source: q.Source, NoNames: q.Asked.NoNames || q.Asked.AddressOnly, Unwired: q.Asked.AddressOnly}
	if !r.Unwired {
		r.Container = &c
		r.Network = w.Networks.ID(q.Endpoint)
	}
	if !r.NoNames {
		_, pod := api.PodOf(q.Asked.Labels, nil) // a cluster has its own names
		r.Names = w.Naming.Of(c)
		r.Queries.Intercepted = !pod && w.Naming.Uses(c, inventory.Record{})
		r.Queries.QueryRoute = r.Queries.Intercepted && w.Networks.Of(r.Segment, r.Endpoint).Internal
	}
	var endpoint ports.Endpoint
	r.Taken = func(ctx context.Context, addresses []netip.Prefix) (err error) {
		endpoint, err = q.Complete(ctx, addresses)
		return cmp.Or(err, w.Networks.Refusal(endpoint))
	}
	p, err := w.Sequence.Prepare(ctx, r)
	if err != nil {
		return err
	}
	p.Endpoint = endpoint
	if r.Unwired {
		return p.Commit(ctx, func(context.Context) (Undo, error) { return nil, w.Ports.Reserve(p.Request.Request) })
	}
	record, _ := w.Records.Get(c.ID)
	record.Identify(c)
	record.SetFixed(p.Segment, len(q.Asked.Addresses) > 0)
	if q.Returns {
		record.Keep(p.Addresses, time.Now())
	}
	if err := w.commit(ctx, p, w.record(c.ID, record)); err != nil {
		return err
	}
	w.DescribePorts(ctx, p.Port())
	return nil
}

// An engine that moves the interface into the container itself reveals that container only once it runs. So the sequence is taken three times,
// each with what is known by then: Lease, Introduce and Assign. Only the first can refuse. Until the last has succeeded, the policy denies
// the port all that it would deny to any container that the port could belong to.

// Lease creates the interface for an engine's endpoint. c is the container that is starting, if it was recognized.
func (w *Ways) Lease(ctx context.Context, r ports.Request, from Source, c *runtime.Container) error {
	defer w.Networks.ReportUse()
	open := func(context.Context, []netip.Prefix) error { return w.Networks.Refusal(r.Endpoint) }
	p, err := w.Sequence.Prepare(ctx, Request{Request: r, Network: w.Networks.ID(r.Endpoint), Container: c, Source: from, NoNames: true, Taken: open})
	if err != nil {
		return err
	}
	r.Segment = p.Segment
	return w.lease(ctx, p, func(ctx context.Context) (Undo, error) {
		if err := w.Ports.Lease(ctx, r); err != nil {
			return nil, err
		}
		return w.release(r.Endpoint.ID), ctx.Err() // the engine does not delete an endpoint that it gave up on
	})
}

// Introduce makes the preview of a leased port's container known to all hosts, before its program runs. t is its namespace, or zero.
func (w *Ways) Introduce(ctx context.Context, p ports.Port, t runtime.Target) error {
	r := Request{Request: requestOf(p, p.OwnerID()), Sandbox: t, NoNames: true, Late: true}
	if p.Endpoint.Driver.HasNames() {
		r.Container = w.Records.Preview(p.Endpoint.ID)
	}
	pending, err := w.Sequence.Prepare(ctx, r)
	if err != nil {
		return err
	}
	return w.lease(ctx, pending)
}

// lease commits the request for an interface that its engine may still fail to move.
func (w *Ways) lease(ctx context.Context, p *Pending, wire ...Step) error {
	err := p.Commit(ctx, wire...)
	if err == nil && p.Container != nil {
		w.leased.LoadOrStore(p.Endpoint.ID, p) // the first has made the claim
	}
	return err
}

// Return notes that an engine is giving a leased port back. If that never got into its container, a claim that was made for it ends.
func (w *Ways) Return(ctx context.Context, endpoint string) {
	port, _ := w.Ports.Endpoint(endpoint)
	if p, claimed := w.leased.LoadAndDelete(endpoint); claimed && port.ID == endpoint && port.Unplaced() {
		p.(*Pending).unclaim(ctx)
	}
}

// Assign gives the leased port p of the endpoint e to its running container. returns is as in Plug.
func (w *Ways) Assign(ctx context.Context, c runtime.Container, e runtime.Endpoint, p ports.Port, returns bool) error {
	t, err := w.Ports.ResolvePID(c.PID)
	if err != nil {
		return err
	}
	w.Records.Update(c.ID, func(r *inventory.Record) { // it has the addresses, whatever follows
		r.Identify(c)
		r.SetFixed(p.Segment, e.Fixed)
		if returns || e.Fixed {
			r.Keep(p.Endpoint.Addresses, time.Now())
		}
	})
	named := c
	named.Aliases = w.Naming.EndpointAliases(c, e)
	r := Request{Request: requestOf(p, c.ID), Sandbox: t, Container: &named, Names: w.Naming.Of(named), Late: true}
	defer w.DescribePorts(ctx, r.Port())
	return w.complete(ctx, r, w.assign(e.ID, c.ID), w.place(p, c, t))
}

// complete takes the sequence for an interface that exists already. It does nothing if a step finds that gone.
func (w *Ways) complete(ctx context.Context, r Request, steps ...Step) error {
	p, err := w.Sequence.Prepare(ctx, r)
	if err != nil {
		return err
	}
	if err := w.finish(ctx, p, steps, func() {}); !errors.Is(err, errLeft) {
		return err
	}
	return nil
}

// commit takes the first steps, and then creates the interface. The container's program may start as soon as that exists.
func (w *Ways) commit(ctx context.Context, p *Pending, first ...Step) error {
	return w.finish(ctx, p, append(first, w.wire(p.Request.Request), w.route(p.Request.Request)), func() {
		for _, f := range w.onAttach {
			f(p.Target, p.Segment)
		}
	})
}

// finish commits a request, and then calls last. HoldWiring excludes both.
func (w *Ways) finish(ctx context.Context, p *Pending, steps []Step, last func()) error {
	if err := w.wiring.Acquire(ctx, 1); err != nil {
		return p.Abort(ctx, err)
	}
	defer w.wiring.Release(1)
	if err := p.Commit(ctx, steps...); err != nil {
		return err
	}
	last()
	return nil
}

// HoldWiring keeps all requests from changing the interfaces that exist, their owners and their names, until release is called. Unlike
// inventory.Records.Hold, it does not wait for a request that lacks its addresses.
func (w *Ways) HoldWiring(ctx context.Context) (release func(), err error) {
	if err := w.wiring.Acquire(ctx, math.MaxInt64); err != nil {
		return nil, err
	}
	return func() { w.wiring.Release(math.MaxInt64) }, nil
}
