package podman

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/platform/podman/hook"
	"weave.example/weave/runtime"
)

// Hooks serves Podman's OCI hook.
type Hooks struct {
	Cfg     config.Config
	Records *inventory.Records
	Ports   *ports.Ports
	Naming  *names.Registrar
	Watcher Watcher
	Log     *slog.Logger
}

// Watcher attaches and releases containers; see drivers.Watcher.
type Watcher interface {
	Arrive(context.Context, runtime.Container) error
	Join(ctx context.Context, c runtime.Container, all bool) error
	JoinedByPlugin(runtime.Container) bool
	Hooked(context.Context, runtime.Container)
	Ended(ctx context.Context, id string, removed bool) error
}

// Operations returns the operations of the hook.
func (s *Hooks) Operations() []api.Handler {
	return []api.Handler{
		api.Hook.By(s.hook),
		api.GetHookMemory.By(func(_ context.Context, q api.ContainerRef) (api.HookMemory, error) {
			r, _ := s.Records.Get(q.ID)
			return api.HookMemory{Known: len(r.Places.Addresses()) > 0 || s.Ports.Has(q.ID), Name: r.Name, Labels: r.Labels}, nil
		}),
		api.Action(api.LogHookTrouble, func(_ context.Context, t api.HookTrouble) error {
			s.Log.Warn(hook.ProblemMessage, "container", t.Name, "id", t.ID, "why", t.Text)
			return nil
		}),
	}
}

// hook implements api.Hook.
func (s *Hooks) hook(ctx context.Context, req api.HookRequest) (reply api.HookReply, _ error) {
	h, err := hook.Parse(req)
	if err != nil {
		return reply, api.Invalid(err.Error())
	}
	c := h.Container
	if !runtime.IsEngineID(c.ID) {
		return reply, api.Invalid(fmt.Sprintf("the hook's container has the id %q, which is not an engine's container ID", c.ID))
	}
	if dir := filepath.Dir(h.Bundle); filepath.Base(dir) == c.ID {
		c.Dir = dir
	}
	defer s.Watcher.Hooked(ctx, c)
	if !c.Running {
		return reply, s.Watcher.Ended(ctx, c.ID, h.AutoRemove)
	}
	if err := s.Watcher.Arrive(ctx, c); err != nil {
		return reply, err
	}
	if t, err := s.Ports.ResolvePID(c.PID); err == nil && s.Cfg.Rootless && s.Ports.Uses(c.ID, ports.Plugin) {
		s.Ports.Follow(t) // without root, a namespace is tracked through one of its processes, so far the plugin's
	}
	if s.Watcher.JoinedByPlugin(c) { // the engine has weave's search domain, but may put it before that of a local network
		if s.Naming.Serves(c) && (LocalNames{s.Cfg.Rootless}).read()[c.ID] != nil {
			reply.Domain = s.Cfg.Names.Domain.String()
		}
		return reply, nil
	}
	if err := s.Watcher.Join(ctx, c, req.All); err != nil {
		return reply, err
	}
	r, _ := s.Records.Get(c.ID)
	addresses := r.Places.Addresses()
	if wanted, _ := hook.Wanted(req); wanted && !s.Cfg.Engines.NoRewriteHosts {
		for _, p := range s.Cfg.Addresses.Dual(addresses) {
			reply.Addresses = append(reply.Addresses, p.Addr())
		}
	}
	t, err := s.Ports.ResolvePID(c.PID)
	if attached := len(addresses) > 0 || h.Joins && err == nil && s.Ports.OwnerIn(t) != ""; attached && s.Naming.Serves(c) {
		reply.Domain = s.Cfg.Names.Domain.String()
		if first, _ := s.Ports.Intercepts(t); !first || c.ResolvPath == "" { // the engine gives none without a network
			reply.NameServer = s.Naming.NameServer().String()
		}
	}
	return reply, nil
}
