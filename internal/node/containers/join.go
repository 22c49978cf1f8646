package containers

import (
	"cmp"
	"context"
	"strings"
	"time"

	"weave.example/weave/internal/node/ports"
	"weave.example/weave/ipam"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/hostsfile"
	"weave.example/weave/stack/filter"
)

// joinAttemptTimeout bounds one attempt of joinLater. A container that exits while it waits for an address is noticed within this time.
const joinAttemptTimeout = 5 * time.Second

// Join attaches a running container with its recorded or requested addresses, if any. With all set, a container that requests
// nothing gets an address too. Its hook may then time out and let it start without one; joinLater attaches it afterwards.
func (es *Engines) Join(ctx context.Context, c runtime.Container, all bool) error {
	err := es.joinNow(ctx, c, all)
	if all && ctx.Err() != nil {
		es.joinLater(c)
	}
	return err
}

func (es *Engines) joinNow(ctx context.Context, c runtime.Container, all bool) (err error) {
	defer func() { es.cs.noteJoin(ctx, c, err) }()
	release, err := es.cs.Hold(ctx, c.ID)
	if err != nil {
		return err
	}
	defer release()
	if es.cs.JoinedByPlugin(c) {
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
	if es.cs.keptOff(p.target) {
		return nil
	}
	for _, q := range es.cs.quirks {
		defer q.Attaching(c, p.target)()
	}
	return es.cs.join(ctx, p, &r)
}

// joinStarted attaches a container that its engine has fully started.
func (es *Engines) joinStarted(ctx context.Context, c runtime.Container) error {
	if r, known := es.cs.recordOf(c.ID); known && r.Name != c.Name { // it may have been renamed while no daemon ran
		es.cs.followRename(ctx, es.cs.Engine(c.Engine), c.ID, r.Name)
	}
	if r, _ := es.cs.recordOf(c.ID); r.Labels[filter.UnknownLabel] != "" { // a hook or a plugin could not read them
		r.Name, r.Labels = c.Name, c.Labels
		es.cs.saveRecord(c.ID, r)
	}
	if err := es.cs.quirksOf(c.Engine).Started(ctx, c); err != nil {
		return err
	}
	if err := es.Join(ctx, c, false); err != nil {
		return err
	}
	return es.cs.registerExtras(ctx, c.ID, nil) // it need not be attached
}

// joinLater attaches a container once an address is available, if it is still running then. It runs outside Engines.begin, because the
// container's next event would cancel it there.
func (es *Engines) joinLater(c runtime.Container) {
	was, err := es.cs.ResolvePID(c.PID)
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
		for ctx.Err() == nil && es.cs.stillRunning(was) {
			attempt, cancel := context.WithTimeout(ctx, joinAttemptTimeout)
			err := es.joinNow(attempt, c, true)
			timedOut := attempt.Err() != nil
			cancel()
			if timedOut {
				continue
			}
			if err != nil && es.cs.stillRunning(was) {
				es.log.Warn("a container that started without an address cannot be attached", "container", c.Name, "id", c.ID, "err", err)
			}
			return
		}
	})
}

// stillRunning reports whether the process of was is still in the same namespace. Its pid may have been reused.
func (cs *Containers) stillRunning(was runtime.Target) bool {
	now, err := cs.Resolve(was.Text)
	if err != nil || now.ID != was.ID {
		return false
	}
	reused, _ := was.Reused(now)
	return !reused
}

// join attaches p as r describes and completes r with the addresses and the MAC that it chose. If attaching fails, it releases the new
// addresses.
func (cs *Containers) join(ctx context.Context, p location, r *record) error {
	if err := cs.claimAt(ctx, p); err != nil {
		return err
	}
	cs.giveUpShared(ctx, p, r)
	cs.Addresses.Inherit(ctx, p.target.HostPort(), p.owner, r.Places)
	fresh, err := cs.Addresses.Fill(ctx, p.owner, r.Places)
	if err != nil {
		cs.Addresses.GiveBack(ctx, p.owner, fresh)
		return err
	}
	cs.describe(ctx, p, *r)
	had, _ := cs.defaultPort(cs.Ports.OwnerIn(p.target))
	r.MAC = cmp.Or(had.MAC, r.MAC, ports.NewMAC())
	if p.container != nil { // first, because the program starts as soon as the interface exists
		cs.rewriteHosts(*p.container, *r)
		cs.searchDomain(*p.container, *r)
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
	cs.endWithdrawals(cs.ofNamespace(r.Target, r.Segment))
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
	if err := hostsfile.Write(c.HostsPath, h); err != nil {
		cs.Log.Warn("a container's /etc/hosts was not written", "container", c.Name, "file", c.HostsPath, "err", err)
	}
}

// searchDomain makes a container try a short name in weave's domain before the host's search domains. A failure is only logged.
func (cs *Containers) searchDomain(c runtime.Container, r record) {
	if c.ResolvPath == "" || !cs.NameServer().IsValid() || !cs.usesNames(c, r) {
		return
	}
	if err := hostsfile.Search(c.ResolvPath, string(cs.Cfg.Names.Domain)); err != nil {
		cs.Log.Warn("cannot write a container's resolv.conf; names in the host's search domains come before weave's", "container", c.Name, "err", err)
	}
}

// Ended does the work of died and removed when a hook reports the exit. It does not ask the engine, which may not be watched and which
// locks the container while the hook runs.
func (es *Engines) Ended(ctx context.Context, id string, removed bool) error {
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
