package containers

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/podman/hook"
	"weave.example/weave/ipam"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
)

// joinAttemptTimeout bounds one attempt of joinLater. A container that exits while it waits for an address is noticed within this time.
const joinAttemptTimeout = 5 * time.Second

// joinContainer attaches a running container with its recorded or requested addresses, if any. With all set, a container that requests
// nothing gets an address too. Its hook may then time out and let it start without one; joinLater attaches it afterwards.
func (es *Engines) joinContainer(ctx context.Context, c runtime.Container, all bool) error {
	err := es.joinNow(ctx, c, all)
	if all && ctx.Err() != nil {
		es.joinLater(c)
	}
	return err
}

func (es *Engines) joinNow(ctx context.Context, c runtime.Container, all bool) error {
	release, err := es.cs.Hold(ctx, c.ID)
	if err != nil {
		return err
	}
	defer release()
	if es.cs.joinedByPlugin(c) {
		return nil
	}
	r, wanted, err := es.cs.desiredRecord(c, all)
	if err != nil || !wanted {
		return err
	}
	p, err := es.cs.locationOf(ctx, c)
	if err != nil {
		return UserError(err)
	}
	if c.Shimmed() {
		defer es.announce(p.target)()
	}
	return es.cs.join(ctx, p, &r)
}

// joinStarted attaches a container that its engine has fully started.
func (es *Engines) joinStarted(ctx context.Context, c runtime.Container) error {
	if r, known := es.cs.recordOf(c.ID); known && r.Name != c.Name { // it may have been renamed while no daemon ran
		es.cs.followRename(ctx, es.cs.engine(c.Engine), c.ID, r.Name)
	}
	if c.Engine == config.EngineDocker { // Podman's hook reports them
		for _, why := range runtime.IgnoredSettings(c, false) {
			es.log.Warn(why, "container", c.Name)
		}
	}
	if r, _ := es.cs.recordOf(c.ID); r.Labels[filter.UnknownLabel] != "" { // Podman's hook or plugin could not read them
		r.Name, r.Labels = c.Name, c.Labels
		es.cs.saveRecord(c.ID, r)
	}
	es.cs.noteLocalNames(c)
	if err := es.cs.assignEndpoints(ctx, c); err != nil {
		return err
	}
	if err := es.joinContainer(ctx, c, false); err != nil {
		return err
	}
	return es.cs.registerExtras(ctx, c.ID, nil) // it need not be attached
}

// joinLater attaches a container once an address is available, if it is still running then. It runs outside Engines.begin, because the
// container's next event would cancel it there.
func (es *Engines) joinLater(c runtime.Container) {
	was, err := es.cs.resolvePID(c.PID)
	if err != nil {
		return
	}
	es.mu.Lock()
	defer es.mu.Unlock()
	if es.base.Err() != nil {
		return
	}
	ctx := es.base
	es.running.Go(func() {
		for ctx.Err() == nil && es.stillRunning(was) {
			attempt, cancel := context.WithTimeout(ctx, joinAttemptTimeout)
			err := es.joinNow(attempt, c, true)
			timedOut := attempt.Err() != nil
			cancel()
			if timedOut {
				continue
			}
			if err != nil && es.stillRunning(was) {
				es.log.Warn("a container that started without an address cannot be attached", "container", c.Name, "id", c.ID, "err", err)
			}
			return
		}
	})
}

// stillRunning reports whether the process of was is still in the same namespace. Its pid may have been reused.
func (es *Engines) stillRunning(was runtime.Target) bool {
	now, err := es.cs.Resolve(was.Text)
	if err != nil || now.ID != was.ID {
		return false
	}
	reused, _ := was.Reused(now)
	return !reused
}

// announce signals to a container's shim that an attach is in progress. The shim delays the container's program until done is called.
func (es *Engines) announce(t runtime.Target) (done func()) {
	pending := es.pending.Load()
	if pending == nil {
		return func() {}
	}
	if err := pending.Begin(t.ID.Inode); err != nil {
		es.log.Warn("cannot notify a container that it is being attached; it may start without the network", "target", t.Text, "err", err)
	}
	return func() { _ = pending.End(t.ID.Inode) }
}

// join attaches p as r describes and completes r with the addresses and the MAC that it chose. If attaching fails, it releases the new
// addresses.
func (cs *Containers) join(ctx context.Context, p location, r *record) error {
	cs.giveUpShared(ctx, p, r)
	cs.Addresses.Inherit(ctx, p.target.HostPort(), p.owner, r.Places)
	fresh, err := cs.Addresses.Fill(ctx, p.owner, r.Places)
	if err != nil {
		cs.Addresses.GiveBack(ctx, p.owner, fresh)
		return err
	}
	cs.describe(ctx, p, *r)
	had, _ := cs.defaultPort(cs.ownerOf(p.target))
	r.MAC = cmp.Or(had.MAC, r.MAC, ports.NewMAC())
	if p.container != nil { // first, because the program starts as soon as the interface exists
		cs.rewriteHosts(*p.container, *r)
	}
	done, err := cs.attach(ctx, ports.Request{
		Owner: p.owner, Target: p.target, MAC: r.MAC, Addresses: cs.Cfg.Addresses.Dual(r.Places.Addresses()),
		Options: runtime.NetworkOptions{MTU: r.MTU, NoMulticastRoute: r.NoMulticastRoute}, Queries: cs.queriesFor(p, *r),
	}, p.container, r.Names)
	if err != nil {
		cs.Addresses.GiveBack(ctx, p.owner, fresh)
		return err
	}
	defer done()
	if p.container != nil {
		r.Owner, r.Name, r.Labels = p.owner, p.container.Name, p.container.Labels
		cs.saveRecord(p.container.ID, *r)
	}
	return cs.register(ctx, p.nameOwner, p.container, r.Names, cs.Cfg.Addresses.Dual(r.Places.Addresses()))
}

// attach creates a namespace's interface, or adds to an existing one. c, names and done are those of admit.
func (cs *Containers) attach(ctx context.Context, r ports.Request, c *runtime.Container, names []string) (done func(), err error) {
	r.MAC = cmp.Or(r.MAC, ports.NewMAC()) // now, because the link-local address follows from it
	if done, err = cs.admit(ctx, r.Port(), c, names); err != nil {
		return nil, err
	}
	warnings, err := cs.Ports.Attach(ctx, r)
	for _, w := range warnings {
		cs.Log.Warn(w, "target", r.Target.Text)
	}
	if err != nil {
		done()
		return nil, UserError(err)
	}
	return done, nil
}

// rewriteHosts updates a container's /etc/hosts if the record asks for it. A failure is only logged: it must not keep the container off the
// network.
func (cs *Containers) rewriteHosts(c runtime.Container, r record) {
	if !r.RewriteHosts || c.HostsPath == "" {
		return
	}
	for _, name := range cs.Names.Qualify(r.Names) { // a container in a user namespace cannot have a domain of its own
		if host, domain, _ := strings.Cut(strings.TrimSuffix(name, "."), "."); c.Domain == "" && host == c.Hostname {
			c.Domain = domain
		}
	}
	h := runtime.Hosts{Hostname: c.Hostname, Domain: c.Domain, Addresses: addrsOf(cs.Cfg.Addresses.Dual(r.Places.Addresses())), Extra: r.ExtraHosts}
	if err := hook.WriteHosts(c.HostsPath, h); err != nil {
		cs.Log.Warn("a container's /etc/hosts was not written", "container", c.Name, "file", c.HostsPath, "err", err)
	}
}

// Hook implements api.Hook.
func (es *Engines) Hook(ctx context.Context, req api.HookRequest) (api.HookReply, error) {
	var reply api.HookReply
	h, err := hook.Parse(req)
	if err != nil {
		return reply, api.Invalid(err.Error())
	}
	if !runtime.IsEngineID(h.Container.ID) {
		return reply, api.Invalid(fmt.Sprintf("the hook's container has the id %q, which is not an engine's container ID", h.Container.ID))
	}
	if !h.Container.Running {
		return reply, es.ended(ctx, h.Container.ID, h.AutoRemove)
	}
	defer es.cs.hooked(h.Container)
	if t, err := es.cs.resolvePID(h.Container.PID); err == nil && es.cs.Bridge == nil && es.cs.uses(h.Container.ID, ports.Plugin) {
		es.cs.Ports.Follow(t) // without root, a namespace is tracked through one of its processes, so far the plugin's
	}
	if es.cs.joinedByPlugin(h.Container) { // the engine has weave's search domain, but may put it before that of a local network
		if es.cs.containerDNS().IsValid() && es.cs.usesNames(h.Container, record{}) && es.cs.podmanNames()[h.Container.ID] != nil {
			reply.Domain = es.cs.Cfg.Names.Domain.String()
		}
		return reply, nil
	}
	if err := es.joinContainer(ctx, h.Container, req.All); err != nil {
		return reply, err
	}
	r, _ := es.cs.recordOf(h.Container.ID)
	if wanted, _ := hook.Wanted(req); wanted && !es.cs.Cfg.Engines.NoRewriteHosts {
		reply.Addresses = addrsOf(es.cs.Cfg.Addresses.Dual(r.Places.Addresses()))
	}
	t, err := es.cs.resolvePID(h.Container.PID)
	attached := len(r.Places) > 0 || h.Joins && err == nil && es.cs.ownerOf(t) != ""
	if at := es.cs.containerDNS(); at.IsValid() && attached && es.cs.usesNames(h.Container, r) {
		reply.Domain = es.cs.Cfg.Names.Domain.String()
		if first, _ := es.cs.Ports.Intercepts(t); !first || h.Container.ResolvPath == "" { // the engine gives none without a network
			reply.NameServer = at.String()
		}
	}
	return reply, nil
}

// Remembered implements api.GetHookMemory.
func (es *Engines) Remembered(id string) api.HookMemory {
	r, _ := es.cs.recordOf(id)
	return api.HookMemory{Known: len(r.Places) > 0 || es.cs.Ports.Has(id), Name: r.Name, Labels: r.Labels}
}

// HookFailed implements api.LogHookTrouble.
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
