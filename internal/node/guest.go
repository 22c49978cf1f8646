package node

import (
	"context"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/access"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/drivers"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/internal/store"
)

// A Guest is a part of the daemon that another package supplies. An error of one of its methods ends the daemon.
type Guest interface {
	// AddNames registers names before the name server denies any. Frames flow by then.
	AddNames(context.Context, Parts) error
	// AddInterfaces records existing interfaces before any address is allocated and any engine is followed.
	AddInterfaces(context.Context, Parts) error
	// Run begins before AddNames, and must return when its context ends.
	Run(context.Context, Parts) error
	// Describe adds to the host's description.
	Describe(*api.Description)
}

// Parts are the parts of the daemon that a Guest may use.
type Parts struct {
	Cfg         config.Config
	Store       *store.Store
	Addresses   *addresses.Allocator // nil if addresses are not allocated
	Subnets     *addresses.Subnets   // likewise
	Names       *names.Server        // nil if names are not served
	Verbs       *drivers.Verbs
	Watcher     *drivers.Watcher
	Endpoints   *drivers.Endpoints
	Mesh        *cluster.Mesh
	Exposure    *access.Exposure
	PodPolicies *policies.PodEnforcer // nil outside a cluster
}

func (n *node) openGuest(_ context.Context, p *part.Part) error {
	parts := Parts{
		Cfg: n.Cfg, Store: n.Store, Addresses: n.addresses.Allocator, Subnets: n.addresses.Subnets, Names: n.names.Server,
		Verbs: n.drivers.Verbs, Watcher: n.drivers.Watcher, Endpoints: n.drivers.Endpoints, Mesh: n.cluster.Mesh,
		Exposure: n.access.Exposure, PodPolicies: n.policies.Pods,
	}
	must := func(s part.Stage, do func(context.Context, Parts) error) {
		p.Start(s, func(ctx context.Context, g *errgroup.Group) {
			if err := do(ctx, parts); err != nil && ctx.Err() == nil {
				g.Go(func() error { return err })
				<-ctx.Done() // later steps must not build on it
			}
		})
	}
	p.Start(part.Decide, func(ctx context.Context, g *errgroup.Group) { g.Go(func() error { return n.guest.Run(ctx, parts) }) })
	must(part.RestoreNames, n.guest.AddNames)
	must(part.TakeInterfaces, n.guest.AddInterfaces)
	p.Describe = func(_ context.Context, d *api.Description) { n.guest.Describe(d) }
	return nil
}
