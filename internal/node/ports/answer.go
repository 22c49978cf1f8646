package ports

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// resignTimeout limits SuspendRedirects, which delays the daemon's stop.
const resignTimeout = 5 * time.Second

// RedirectDNS redirects a namespace's queries for these name servers to weave's. All ports of a namespace record the same servers.
func (ps *Ports) RedirectDNS(ctx context.Context, t runtime.Target, servers []netip.Addr) (warnings []string, err error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, was := range ps.In(t) {
		if now := was; !slices.Equal(was.Resolvers, servers) {
			now.Resolvers = servers
			ps.replace(was, now)
			warnings, err = ps.rewire(ctx, now)
		}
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
	if left := ps.In(t); len(left) > 0 && len(left[0].Resolvers) > 0 {
		if _, err := ps.rewire(context.WithoutCancel(ctx), left[0]); err != nil && !errors.Is(err, netlink.ErrNoTarget) {
			ps.Log.Info("cannot restore the DNS redirection of a container", "target", t.Text, "err", err)
		}
	}
}

// Redirected returns the name servers whose queries are redirected in a namespace.
func (ps *Ports) Redirected(t runtime.Target) []netip.Addr {
	for _, p := range ps.In(t) {
		return p.Resolvers
	}
	return nil
}

// SuspendRedirects removes the DNS redirections, so that containers use their own name servers while no daemon runs. The records stay, and the next
// daemon restores the redirections.
func (ps *Ports) SuspendRedirects() {
	ctx, cancel := context.WithTimeout(context.Background(), resignTimeout)
	defer cancel()
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.list {
		if len(p.Resolvers) == 0 {
			continue
		}
		p.Resolvers = nil
		if _, err := ps.rewire(ctx, p); err != nil {
			ps.Log.Warn("cannot remove the DNS redirection of a container", "target", p.Target.Text, "err", err)
		}
	}
}
