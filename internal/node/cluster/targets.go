package cluster

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
)

const (
	// namesInterval is how often the host names of targets are resolved. Dialling resolves them too, but its back-off grows long for a host
	// that stays away.
	namesInterval = 15 * time.Second
	lookupTimeout = 5 * time.Second
)

// targetNames remembers the latest addresses of the targets' host names.
type targetNames struct {
	resolver api.Resolver
	known    map[string][]netip.Addr // by target, as typed
}

// WatchTargets notifies the mesh when the host name of a target gets its first or different addresses.
func (l *Mesh) WatchTargets(ctx context.Context) error {
	names := targetNames{resolver: net.DefaultResolver, known: map[string][]netip.Addr{}}
	tick := time.NewTicker(namesInterval)
	defer tick.Stop()
	for {
		for _, changed := range names.look(ctx, l.View.Load().Targets) {
			if l.Submit(ctx, changed) != nil {
				return nil
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// look resolves the names and returns those that changed since the last call. A name that fails to resolve keeps its addresses, because
// name servers fail more often than hosts move.
func (t *targetNames) look(ctx context.Context, targets []string) []peer.Resolved {
	var changed []peer.Resolved
	for _, target := range targets {
		host, _, err := api.ParseTarget(target)
		if _, notName := netip.ParseAddr(host); err != nil || notName == nil {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, lookupTimeout)
		found, err := t.resolver.LookupNetIP(limited, "ip", host)
		cancel()
		before, seen := t.known[target]
		if err != nil || len(found) == 0 {
			if !seen {
				t.known[target] = nil
			}
			continue
		}
		for i := range found {
			found[i] = found[i].Unmap()
		}
		slices.SortFunc(found, netip.Addr.Compare)
		t.known[target] = found
		if seen && !slices.Equal(before, found) {
			changed = append(changed, peer.Resolved{Target: target, Addresses: found})
		}
	}
	maps.DeleteFunc(t.known, func(target string, _ []netip.Addr) bool { return !slices.Contains(targets, target) })
	return changed
}
