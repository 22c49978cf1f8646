package drivers

import (
	"cmp"
	"context"
	"errors"
	"log/slog"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime/netlink"
)

// Deps holds what Verbs and the Watcher work with.
type Deps struct {
	Cfg         config.Config
	Engines     inventory.Engines
	Records     *inventory.Records
	Residents   *inventory.Residents
	Ports       *ports.Ports
	Networks    *ports.Networks
	Addresses   *addresses.Allocator // nil if addresses are not allocated
	Subnets     *addresses.Subnets   // likewise
	Names       *names.Server        // nil if names are not served
	Health      *names.HealthMonitor
	Singles     *names.Claims
	Naming      *names.Registrar
	Ways        *attach.Ways
	Releaser    *attach.Releaser
	Targets     *attach.Finder
	Withdrawals *attach.Withdrawals
	Log         *slog.Logger
}

// Verbs serves the users' commands on containers. Its methods finish their work before they return.
type Verbs struct {
	Deps
	HasPolicy func() bool            // reports whether the network has a policy
	HostLines func() []api.Container // returns the host's own lines of `weave ps`
}

// Operations returns the operations that attach and name containers.
func (v *Verbs) Operations() []api.Handler {
	all := []api.Handler{api.Attach.By(v.Attach), api.Detach.By(v.Detach)}
	if !v.Cfg.SharesBridge {
		all = append(all, api.ListContainers.By(v.list))
	}
	if v.Names != nil {
		all = append(all, api.AddName.By(v.AddName), api.RemoveName.By(v.RemoveName))
	}
	return all
}

// AddName implements api.AddName.
func (v *Verbs) AddName(ctx context.Context, req api.NameRequest) (api.Warnings, error) {
	p, err := v.nameLocation(ctx, req)
	if err := cmp.Or(err, p.NotRunning()); err != nil {
		return nil, err
	}
	return v.Naming.Add(ctx, p, req)
}

// RemoveName implements api.RemoveName.
func (v *Verbs) RemoveName(ctx context.Context, req api.NameRequest) (api.Warnings, error) {
	if req.Target == "" {
		return v.Naming.Remove(ctx, inventory.Location{}, req)
	}
	p, err := v.nameLocation(ctx, req)
	if err != nil {
		return nil, err
	}
	return v.Naming.Remove(ctx, p, req)
}

// nameLocation finds the owner of a request's names. If the target is not a container or namespace, its text becomes the owner ID. With
// req.AnyOwner unset, such an owner must already have names.
func (v *Verbs) nameLocation(ctx context.Context, req api.NameRequest) (inventory.Location, error) {
	target := req.Target
	if target == "" || target == api.Extern {
		return inventory.Location{Owner: api.Extern, NameOwner: api.Extern}, nil
	}
	p, err := v.Targets.Find(ctx, target)
	if errors.Is(err, netlink.ErrNoTarget) || api.KindOf(err) == api.KindInvalid {
		owner := v.Ports.Named(target)
		if owner == "" {
			owner = target
			if !req.AnyOwner && len(v.Names.Registered(target)) == 0 {
				return inventory.Location{}, ports.UserError(err)
			}
		}
		return inventory.Location{Owner: owner, NameOwner: owner}, nil
	}
	return p, ports.UserError(err)
}
