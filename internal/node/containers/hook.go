package containers

import (
	"context"
	"fmt"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/hook"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/ipam"
	"weave.example/weave/runtime"
)

// Hook implements api.Hooks.
func (es *Engines) Hook(ctx context.Context, req api.HookRequest) (api.HookReply, error) {
	var reply api.HookReply
	h, err := hook.Parse(req)
	if err != nil {
		return reply, api.BadRequest(err.Error())
	}
	if !runtime.IsEngineID(h.Container.ID) {
		return reply, api.BadRequest(fmt.Sprintf("the hook's container has the id %q, which is none of an engine", h.Container.ID))
	}
	if !h.Container.Running {
		return reply, es.ended(ctx, h.Container.ID, h.AutoRemove)
	}
	if t, err := es.cs.resolvePID(h.Container.PID); err == nil && es.cs.Bridge == nil && es.cs.uses(h.Container.ID, ports.Plugin) {
		es.cs.Ports.Follow(t) // without root, a namespace is tracked through one of its processes, so far the plugin's
	}
	if es.cs.joinedByPlugin(h.Container) { // the plugin has already passed weave's name server to the engine
		return reply, nil
	}
	if err := es.joinContainer(ctx, h.Container, req.All); err != nil {
		return reply, err
	}
	r, attached := es.cs.recordOf(h.Container.ID)
	if wanted, _ := hook.Wanted(req); wanted && !es.cs.Cfg.Engines.NoRewriteHosts {
		reply.Addresses = addrsOf(es.cs.Cfg.Addresses.Dual(r.Places.Addresses()))
	}
	if !attached && h.Joins {
		t, err := es.cs.resolvePID(h.Container.PID)
		attached = err == nil && es.cs.ownerOf(t) != ""
	}
	if es.cs.Names == nil || !attached || h.Container.Labels[runtime.LabelDNS] == "false" {
		return reply, nil
	}
	if domain, at := es.cs.Names.NameServer(); at.IsValid() {
		reply.NameServer, reply.Domain = at.Addr().String(), domain
	}
	return reply, nil
}

// Remembered implements api.Hooks.
func (es *Engines) Remembered(id string) api.HookMemory {
	r, ok := es.cs.recordOf(id)
	return api.HookMemory{Known: ok, Name: r.Name, Labels: r.Labels}
}

// HookFailed implements api.Hooks.
func (es *Engines) HookFailed(t api.HookTrouble) {
	es.cs.Log.Warn(hook.ProblemMessage, "container", t.Name, "id", t.ID, "why", t.Text)
}

// ended does the work of died and removed when a hook reports the exit. It does not ask the engine, which may not be watched and which
// locks the container while the hook runs.
func (es *Engines) ended(ctx context.Context, id string, removed bool) error {
	r, ok := es.cs.recordOf(id)
	if !ok {
		return nil
	}
	es.cs.stopNames(ctx, id)
	if removed {
		es.cs.deleteRecord(id)
	}
	if r.Owner != id {
		return nil
	}
	if _, err := es.cs.Reap(ctx, id); err != nil || !removed || es.cs.Addresses == nil || es.cs.Ports.Has(id) {
		return err
	}
	return es.cs.Addresses.Send(ctx, ipam.Gone{OwnerID: id})
}
