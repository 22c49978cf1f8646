package drivers

import (
	"context"
	"fmt"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/ipam"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
)

// joinAttemptTimeout bounds one attempt of joinLater. A container that exits while it waits for an address is noticed within this time.
const joinAttemptTimeout = 5 * time.Second

// Join attaches a running container with its recorded or requested addresses, if any. With all set, a container that requests
// nothing gets an address too. Its hook may then time out and let it start without one; joinLater attaches it afterwards.
func (w *Watcher) Join(ctx context.Context, c runtime.Container, all bool) error {
	err := w.joinNow(ctx, c, all)
	w.note(ctx, c, all, err)
	if all && ctx.Err() != nil {
		w.joinLater(c)
	}
	return err
}

func (w *Watcher) joinNow(ctx context.Context, c runtime.Container, all bool) error {
	release, err := w.Records.Hold(ctx, c.ID)
	if err != nil {
		return err
	}
	defer release()
	if w.JoinedByPlugin(c) {
		return nil
	}
	r, wanted, err := w.desiredRecord(c, all)
	if err != nil || !wanted {
		return err
	}
	p, err := w.Targets.Of(ctx, c)
	if err != nil {
		return ports.UserError(err)
	}
	if w.Withdrawals.KeptOff(p.Target) {
		return nil
	}
	defer w.Delay(c, p.Target)()
	if err := w.Ways.Join(ctx, p, &r); err != nil && !w.Withdrawals.KeptOff(p.Target) { // a withdrawal has its own problem
		return err
	}
	return nil
}

// desiredRecord returns how to attach a running container: as recorded, or else as its settings request. It returns false if the container
// is not to be attached.
func (w *Watcher) desiredRecord(c runtime.Container, all bool) (inventory.Record, bool, error) {
	request, err := runtime.RequestOf(c, all)
	r, _ := w.Records.Get(c.ID)
	if t, _ := w.Ports.ResolvePID(c.PID); request.Wanted && (len(r.Places) == 0 || w.Ports.OwnerIn(t) == "") { // each start uses the current options
		r.NoMulticastRoute = w.Cfg.Engines.NoMulticastRoute
		if c.Shimmed() {
			r.RewriteHosts = !w.Cfg.Engines.NoRewriteHosts || len(r.ExtraHosts) > 0
		}
	}
	if len(r.Places) > 0 { // a record without places belongs to a container that is only in its engine's networks
		return r, true, nil
	}
	if err != nil || !request.Wanted {
		return inventory.Record{}, false, err
	}
	r.Engine = c.Engine
	r.MAC = request.MAC
	r.MTU = request.MTU
	specs, err := api.ParseAddresses(request.Addresses)
	if err != nil {
		return inventory.Record{}, false, fmt.Errorf("addresses of %s: %w", c.Name, err)
	}
	r.Add(specs, append(w.Naming.Of(c), request.Names...))
	return r, true, nil
}

// JoinedByPlugin reports whether a network plugin attached a container, or the one whose namespace it shares. Hooks and labels add nothing
// to such a container.
func (w *Watcher) JoinedByPlugin(c runtime.Container) bool {
	if r, _ := w.Records.Get(c.ID); len(r.Places) > 0 { // also attached by hand
		return false
	}
	if w.Ports.Uses(c.ID, ports.Plugin) {
		return true
	}
	t, err := w.Ports.ResolvePID(c.PID)
	return err == nil && w.Ports.Uses(w.Ports.OwnerIn(t), ports.Plugin)
}

// joinStarted attaches a container that its engine has fully started.
func (w *Watcher) joinStarted(ctx context.Context, c runtime.Container) (err error) {
	defer func() { w.note(ctx, c, false, err) }()
	if r, known := w.Records.Get(c.ID); known && r.Name != c.Name { // it may have been renamed while no daemon ran
		w.followRename(ctx, w.Engines.Named(c.Engine), c.ID, r.Name)
	}
	w.identify(ctx, c)
	w.Residents.Put(c)
	if err := w.driverOf(c.Engine).Started(ctx, c); err != nil {
		return err
	}
	if err := w.refuseLate(ctx, c); err != nil {
		return err
	}
	if err := w.joinNow(ctx, c, false); err != nil {
		return err
	}
	return w.Naming.RegisterExtras(ctx, c.ID) // it need not be attached
}

// identify completes the record of a container whose name or labels a hook or a plugin could not read. The next Join registers its names.
func (w *Watcher) identify(ctx context.Context, c runtime.Container) {
	was, _ := w.Records.Get(c.ID)
	if was.Labels[filter.UnknownLabel] == "" || c.Labels[filter.UnknownLabel] != "" {
		return
	}
	named := len(was.Places) > 0 && !was.WithoutDNS
	guessed := w.Naming.Own(runtime.Container{Name: was.Name, Labels: was.Labels})
	names := w.Naming.Of(c)
	w.Records.Update(c.ID, func(r *inventory.Record) {
		r.Name = c.Name
		r.Labels = c.Labels
		if named {
			r.Names = slices.DeleteFunc(r.Names, func(name string) bool { return slices.Contains(guessed, name) })
			r.Add(nil, names)
		}
	})
	if now, _ := w.Records.Get(c.ID); named {
		w.Naming.Confine(ctx, c.ID, now.Names, now.Places.Addresses())
	}
}

// joinLater attaches a container once an address is available, if it is still running then. It runs outside begin, because the
// container's next event would cancel it there.
func (w *Watcher) joinLater(c runtime.Container) {
	was, err := w.Ports.ResolvePID(c.PID)
	if err != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.base.Err() != nil {
		return
	}
	ctx := w.base
	w.running.Go(func() {
		for ctx.Err() == nil && w.Ports.StillRunning(was) {
			attempt, cancel := context.WithTimeout(ctx, joinAttemptTimeout)
			err := w.joinNow(attempt, c, true)
			w.note(attempt, c, true, err)
			timedOut := attempt.Err() != nil
			cancel()
			if timedOut {
				continue
			}
			if err != nil && w.Ports.StillRunning(was) {
				w.Log.Warn("a container that started without an address cannot be attached", "container", c.Name, "id", c.ID, "err", err)
			}
			return
		}
	})
}

// Ended does the work of died and removed when a hook reports the exit. It does not ask the engine, which may not be watched and which
// locks the container while the hook runs.
func (w *Watcher) Ended(ctx context.Context, id string, removed bool) error {
	if err := w.review(ctx, id); err != nil {
		return err
	}
	r, ok := w.Records.Get(id)
	if !ok {
		return nil
	}
	w.Naming.Stop(ctx, id)
	if removed {
		w.Records.Delete(id)
	}
	if r.Owner != id {
		return nil
	}
	if _, err := w.Releaser.Reap(ctx, id); err != nil || !removed || w.Addresses == nil || w.Ports.Has(id) {
		return err
	}
	return w.Addresses.Send(ctx, ipam.Gone{OwnerID: id})
}

// Hooked notes the files and volumes of a container that its engine's hook describes. A plugin does not learn them.
func (w *Watcher) Hooked(ctx context.Context, c runtime.Container) {
	_ = w.Singles.Hooked(ctx, c) // a claim that must not fail was made before the attach
	w.Health.Hooked(c)
	if r, known := w.Records.Get(c.ID); known && c.Running && r.Dir != c.Dir {
		w.Records.Update(c.ID, func(r *inventory.Record) { r.Dir = c.Dir })
	}
}

// forgetRemoved deletes the records of containers whose directory has gone. Their engine may have no service to report the removal, and
// a record keeps the addresses of its label reserved.
func (w *Watcher) forgetRemoved(ctx context.Context) {
	for id, dir := range w.Records.Dirs() {
		if !w.Ports.Has(id) && fileutil.Vanished(dir) {
			_ = w.Ended(ctx, id, true) // fails only when ctx ends
		}
	}
}
