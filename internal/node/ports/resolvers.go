package ports

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// relay is the state of Ports.Relay in one namespace. A running relay keeps the namespace alive.
type relay struct {
	target  runtime.Target
	servers []netip.Addr
	stop    func() // nil if err is set
	err     error
}

// Namespace returns a port's namespace, or the one that Docker is about to move it to.
func (p Port) Namespace() runtime.Target {
	if p.Unplaced() {
		return p.entered
	}
	return p.Target
}

// Around is like In, but also lists the leased ports that Docker is about to move into the namespace.
func (t *table) Around(space runtime.Target) []Port {
	t.lookup.RLock()
	defer t.lookup.RUnlock()
	var out []Port
	for _, k := range slices.Concat(t.index[indexKey{space: space.ID}], t.index[indexKey{entered: space.ID}]) {
		if reused, certain := t.list[k].Namespace().Reused(space); !reused || !certain {
			out = append(out, t.list[k])
		}
	}
	return out
}

// Enter records the namespace of a leased port before Docker has moved the port there, and calls RedirectDNS for it. Only the first call for
// a port has an effect.
func (ps *Ports) Enter(ctx context.Context, endpoint string, t runtime.Target, servers []netip.Addr) (warnings []string, err error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	was, known := ps.Endpoint(endpoint)
	if !known || was.Unwired || !was.Namespace().ID.IsZero() {
		return nil, nil
	}
	now := was
	now.entered, now.Resolvers = t, servers
	ps.publish(was, now)
	return ps.redirect(ctx, t, servers)
}

// syncRelay starts, restarts or stops the relay of a namespace, as its ports require.
func (ps *Ports) syncRelay(t runtime.Target) {
	if ps.relays == nil || t.ID.IsZero() {
		return
	}
	had := ps.relays[t.ID]
	if had.stop != nil { // t may be an earlier namespace with the same inode
		t = had.target
	}
	var want relay
	for _, p := range ps.Around(t) {
		if runtime.Relayed(p.Resolvers) {
			want = relay{target: p.Namespace(), servers: p.Resolvers}
		}
	}
	if had.err == nil && slices.Equal(had.servers, want.servers) {
		return
	}
	if delete(ps.relays, t.ID); had.stop != nil {
		had.stop()
	}
	if want.servers == nil {
		return
	}
	want.stop, want.err = ps.Relay(want.target, want.servers)
	if ps.relays[t.ID] = want; want.err != nil && had.err == nil && !errors.Is(want.err, netlink.ErrNoTarget) {
		ps.Log.Warn("a container "+runtime.NamesUnknown, "target", t.Text, "err", want.err)
	}
}

// relayFirst starts the relay of a port that is about to be created, because its container's program starts as soon as the interface exists.
// The relay needs the port in the table.
func (ps *Ports) relayFirst(p Port) (undo func()) {
	replaced, had := ps.list[p.key()]
	ps.put(p)
	ps.syncRelay(p.Target)
	return func() {
		if ps.drop(p.key()); had {
			ps.put(replaced)
		}
		ps.syncRelay(p.Target)
	}
}

// startRelays starts the relays of the saved ports, and allows later ones.
func (ps *Ports) startRelays() {
	if ps.Relay == nil || !ps.Names {
		return
	}
	ps.relays = map[runtime.Identity]relay{}
	for _, p := range ps.list {
		ps.syncRelay(p.Target)
	}
}

// suspendTimeout limits SuspendRedirects, which delays the daemon's stop.
const suspendTimeout = 5 * time.Second

// RedirectDNS makes weave the first to get a namespace's queries for these name servers; runtime.Relayed says how. All ports of a namespace
// record the same servers.
func (ps *Ports) RedirectDNS(ctx context.Context, t runtime.Target, servers []netip.Addr) (warnings []string, err error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.redirect(ctx, t, servers)
}

func (ps *Ports) redirect(ctx context.Context, t runtime.Target, servers []netip.Addr) (warnings []string, err error) {
	for _, was := range ps.Around(t) {
		if now := was; !slices.Equal(was.Resolvers, servers) {
			now.Resolvers = servers
			if ps.replace(was, now); !now.Unplaced() {
				warnings, err = ps.rewire(ctx, now)
			}
		}
	}
	if failed := ps.relays[t.ID].err; failed != nil {
		warnings = append(warnings, fmt.Sprintf("%s %s: %v", t.Text, runtime.NamesUnknown, failed))
	}
	return warnings, err
}

// rewire applies a port's desired state to the kernel.
func (ps *Ports) rewire(ctx context.Context, p Port) (warnings []string, err error) {
	w, err := ps.openSegment(p.Segment)
	if err != nil {
		return nil, err
	}
	return w.Attach(ctx, ps.desired(p))
}

// restoreRedirect restores the DNS redirection in a namespace that has lost one of its ports.
func (ps *Ports) restoreRedirect(ctx context.Context, t runtime.Target) {
	if left := ps.In(t); len(left) > 0 && len(ps.desired(left[0]).Resolvers) > 0 {
		if _, err := ps.rewire(context.WithoutCancel(ctx), left[0]); err != nil && !errors.Is(err, netlink.ErrNoTarget) {
			ps.Log.Info("cannot restore the DNS redirection of a container", "target", t.Text, "err", err)
		}
	}
}

// Redirected returns the name servers whose queries are redirected in a namespace.
func (ps *Ports) Redirected(t runtime.Target) []netip.Addr {
	for _, p := range ps.Around(t) {
		return p.Resolvers
	}
	return nil
}

// SuspendRedirects removes the DNS redirections and stops the relays, so that containers use their own name servers while no daemon
// runs. The records stay, and the next daemon restores both.
func (ps *Ports) SuspendRedirects() {
	ctx, cancel := context.WithTimeout(context.Background(), suspendTimeout)
	defer cancel()
	ps.mu.Lock()
	defer ps.mu.Unlock()
	var stopping sync.WaitGroup
	defer stopping.Wait()
	for _, r := range ps.relays {
		if r.stop != nil {
			stopping.Go(r.stop)
		}
	}
	ps.relays = nil
	for _, p := range ps.list {
		if len(p.Resolvers) == 0 || runtime.Relayed(p.Resolvers) || p.Unplaced() {
			continue
		}
		p.Resolvers = nil
		if _, err := ps.rewire(ctx, p); err != nil {
			ps.Log.Warn("cannot remove the DNS redirection of a container", "target", p.Target.Text, "err", err)
		}
	}
}
