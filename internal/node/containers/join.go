package containers

import (
	"cmp"
	"context"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
)

// laterAttempt is how long a container that has ended may go unnoticed while it
// waits for an address.
const laterAttempt = 5 * time.Second

// joinContainer gives a container that runs what it had or asks for; nothing if
// that is nothing. all says that containers that ask for nothing want an address too: then
// their hook lets them start without one if it takes long, and they get it later.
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
	r, wanted, err := es.cs.order(c, all)
	if err != nil || !wanted {
		return err
	}
	p, err := es.cs.placeOf(ctx, c)
	if err != nil {
		return UserError(err)
	}
	if c.Shimmed() {
		defer es.announce(p.target)()
	}
	_, err = es.cs.join(ctx, p, &r)
	return err
}

// joinLater attaches a container when there is an address, if it still runs then.
// This is no work of its events, which would end it.
func (es *Engines) joinLater(c runtime.Container) {
	was, err := es.cs.Resolve(strconv.Itoa(c.PID))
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
		for ctx.Err() == nil && es.runs(was) {
			attempt, cancel := context.WithTimeout(ctx, laterAttempt)
			err := es.joinNow(attempt, c, true)
			over := attempt.Err() == nil
			cancel()
			if over && err != nil && es.runs(was) {
				es.log.Warn("a container that started without an address cannot be attached", "container", c.Name, "id", c.ID, "err", err)
			}
			if over {
				return
			}
		}
	})
}

// runs tells whether a process is still in the namespace that it was in: its number
// may be another's by now.
func (es *Engines) runs(was runtime.Target) bool {
	now, err := es.cs.Resolve(was.Text)
	if err != nil || now.ID != was.ID {
		return false
	}
	reused, _ := was.Reused(now)
	return !reused
}

// announce tells a container's shim until done is called that we are attaching the
// container: its program waits as long as that takes.
func (es *Engines) announce(t runtime.Target) (done func()) {
	pending := es.pending.Load()
	if pending == nil {
		return func() {}
	}
	if err := pending.Begin(t.ID.Inode); err != nil {
		es.log.Warn("a container is not told that it is being attached; it may start without the network", "target", t.Text, "err", err)
	}
	return func() { _ = pending.End(t.ID.Inode) }
}

// join gives a place what its record says, and fills in what the record lacks.
// Either all of it works, or what was taken for it is given back.
func (cs *Containers) join(ctx context.Context, p place, r *record) ([]netip.Prefix, error) {
	cs.giveUpShared(ctx, p, r)
	fresh, err := cs.Addresses.Fill(ctx, p.ident, r.Places)
	if err == nil {
		cs.describe(ctx, p, *r)
		had, _ := cs.common(cs.heldBy(p.target))
		r.MAC = cmp.Or(had.MAC, r.MAC, ports.NewMAC())
		if p.container != nil { // before the interface is there, which its program waits for
			cs.rewriteHosts(cs.domained(*p.container, *r), *r)
		}
		err = cs.attach(ctx, ports.Port{Attachment: runtime.Attachment{
			ID: p.ident, Target: p.target, MAC: r.MAC, MTU: r.MTU, Addresses: cs.Cfg.Addresses.Dual(r.Places.Addresses()), MulticastRoute: !r.NoMulticastRoute,
		}})
	}
	if err != nil {
		cs.Addresses.GiveBack(ctx, p.ident, fresh)
		return nil, err
	}
	got := r.Places.Addresses()
	if p.container != nil {
		r.Ident, r.Name, r.Labels = p.ident, p.container.Name, p.container.Labels
		cs.remember(p.container.ID, *r)
	}
	return got, cs.Names.Register(ctx, p.nameIdent, cs.Names.Qualify(r.Names), cs.Cfg.Addresses.Dual(got))
}

// attach gives a namespace an interface, or more of what it is to have there.
func (cs *Containers) attach(ctx context.Context, a ports.Port) error {
	warnings, err := cs.Ports.Attach(ctx, a)
	for _, w := range warnings {
		cs.Log.Warn(w, "target", a.Target.Text)
	}
	return UserError(err)
}

// domained is a container with the domain of its name on the network, if it has none
// of its own: in a user namespace it cannot.
func (cs *Containers) domained(c runtime.Container, r record) runtime.Container {
	for _, name := range cs.Names.Qualify(r.Names) {
		host, domain, _ := strings.Cut(strings.TrimSuffix(name, "."), ".")
		if c.Domain == "" && host == c.Hostname {
			c.Domain = domain
		}
	}
	return c
}
