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

func (n *node) openGuest(_ context.Context, p *part) error {
	parts := Parts{
		Cfg: n.cfg, Store: n.store, Addresses: n.ipam, Subnets: n.subnets, Names: n.names, Verbs: n.verbs, Watcher: n.watcher,
		Endpoints: n.endpoints, Mesh: n.mesh, Exposure: n.exposure, PodPolicies: n.pods,
	}
	must := func(s stage, do func(context.Context, Parts) error) {
		p.start(s, func(ctx context.Context, g *errgroup.Group) {
			if err := do(ctx, parts); err != nil && ctx.Err() == nil {
				g.Go(func() error { return err })
				<-ctx.Done() // later steps must not build on it
			}
		})
	}
	p.start(decide, func(ctx context.Context, g *errgroup.Group) { g.Go(func() error { return n.guest.Run(ctx, parts) }) })
	must(restoreNames, n.guest.AddNames)
	must(takeInterfaces, n.guest.AddInterfaces)
	p.describe = func(_ context.Context, d *api.Description) { n.guest.Describe(d) }
	return nil
}
