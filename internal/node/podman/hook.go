package podman

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/containers"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/podman/hook"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netavark"
)

// Containers is what Hooks need of package containers.
type Containers interface {
	ResolvePID(pid int) (runtime.Target, error)
	Recorded(id string) containers.Attachment
	JoinedByPlugin(runtime.Container) bool
	Hooked(context.Context, runtime.Container)
	UsesNames(runtime.Container) bool
	NameServer() netip.Addr
}

// Engines is what Hooks need of containers.Engines.
type Engines interface {
	Join(ctx context.Context, c runtime.Container, all bool) error
	Ended(ctx context.Context, id string, removed bool) error
}

// Hooks serves Podman's OCI hook. It implements containers.Quirks.
type Hooks struct {
	containers.NoQuirks
	Cfg        config.Config
	Ports      *ports.Ports
	Containers Containers
	Engines    Engines
	Log        *slog.Logger
}

// Operations returns the operations of the hook.
func (s *Hooks) Operations() []api.Handler {
	return []api.Handler{
		api.Hook.By(s.hook),
		api.GetHookMemory.By(func(_ context.Context, q api.ContainerRef) (api.HookMemory, error) {
			a := s.Containers.Recorded(q.ID)
			return api.HookMemory{Known: len(a.Addresses) > 0 || s.Ports.Has(q.ID), Name: a.Name, Labels: a.Labels}, nil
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
	c, cs := h.Container, s.Containers
	if !runtime.IsEngineID(c.ID) {
		return reply, api.Invalid(fmt.Sprintf("the hook's container has the id %q, which is not an engine's container ID", c.ID))
	}
	if dir := filepath.Dir(h.Bundle); filepath.Base(dir) == c.ID {
		c.Dir = dir
	}
	defer cs.Hooked(ctx, c)
	if !c.Running {
		return reply, s.Engines.Ended(ctx, c.ID, h.AutoRemove)
	}
	if t, err := cs.ResolvePID(c.PID); err == nil && s.Cfg.Rootless && s.Ports.Uses(c.ID, ports.Plugin) {
		s.Ports.Follow(t) // without root, a namespace is tracked through one of its processes, so far the plugin's
	}
	if cs.JoinedByPlugin(c) { // the engine has weave's search domain, but may put it before that of a local network
		if cs.UsesNames(c) && s.names()[c.ID] != nil {
			reply.Domain = s.Cfg.Names.Domain.String()
		}
		return reply, nil
	}
	if err := s.Engines.Join(ctx, c, req.All); err != nil {
		return reply, err
	}
	addresses := cs.Recorded(c.ID).Addresses
	if wanted, _ := hook.Wanted(req); wanted && !s.Cfg.Engines.NoRewriteHosts {
		for _, p := range s.Cfg.Addresses.Dual(addresses) {
			reply.Addresses = append(reply.Addresses, p.Addr())
		}
	}
	t, err := cs.ResolvePID(c.PID)
	if attached := len(addresses) > 0 || h.Joins && err == nil && s.Ports.OwnerIn(t) != ""; attached && cs.UsesNames(c) {
		reply.Domain = s.Cfg.Names.Domain.String()
		if first, _ := s.Ports.Intercepts(t); !first || c.ResolvPath == "" { // the engine gives none without a network
			reply.NameServer = cs.NameServer().String()
		}
	}
	return reply, nil
}

// names returns the names in Podman's bridge networks. They are known without its service, and before a container starts.
func (s *Hooks) names() runtime.LocalNames { return netavark.Names(netavark.NamesDir(s.Cfg.Rootless)) }

// Neighbours implements containers.Quirks.
func (s *Hooks) Neighbours(id, name string) (list []containers.Neighbour, ok bool) {
	all := s.names()
	for network, holder := range all.Holders(id, name) {
		list = append(list, containers.Neighbour{ID: holder, Network: network})
	}
	return list, all[id] != nil
}

// Returns implements containers.Quirks. CNI runtimes, which use the same kind of port, mostly make a new sandbox for each start.
func (s *Hooks) Returns(_ runtime.Container, e ports.Endpoint) bool {
	return e.Reply.Owner == api.OwnerPodman && e.OwnsAddresses
}

// Domain implements containers.Quirks.
func (s *Hooks) Domain() string { return runtime.PodmanDomain }
