package names

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
)

// Owner IDs of names, besides api.Extern and api.HostOwner, that belong to no container.
const (
	ServiceOwner = "weave:service" // of imported services
	ClientPrefix = "weave:client:" // before the ID of a WireGuard client
)

func isGuestOwner(id string) bool {
	return id == api.Extern || id == api.HostOwner || id == ServiceOwner || strings.HasPrefix(id, ClientPrefix)
}

// isGuest reports whether an entry leads to no container. `weave dns-add ADDRESS` may name a container's address too.
func (l *Loop) isGuest(o dns.Owned) bool {
	return isGuestOwner(o.OwnerID) && !slices.ContainsFunc(l.Holders(o.Addr), func(r dns.Record) bool { return !isGuestOwner(r.OwnerID) })
}

// Displaced returns the addresses that a name must not give to an asker who is in some networks and sees their addresses. These are the
// name's guests, if it belongs to a container of a separate network, fit or not, or to a service with the label weave.single, running or not.
//
// In the default network, guests and other containers are replicas of each other, as in Weave Net.
func (l *Loop) Displaced(name string, sees func(netip.Addr) bool, networks ...string) (guests []netip.Addr) {
	set := l.setOf(name)
	if set == nil {
		return nil
	}
	for _, o := range set.Entries {
		if l.isGuest(o) {
			guests = append(guests, o.Addr)
		}
	}
	separate := func(o dns.Owned) bool { return !l.isGuest(o) && sees(o.Addr) && !l.Shows(0, netip.Addr{}, o.Addr) }
	single := func(network string) bool { return l.singleOf(set, network) != "" }
	if guests != nil && (slices.ContainsFunc(set.Entries, separate) || slices.ContainsFunc(networks, single)) {
		return guests
	}
	return nil
}

// Vacant reports whether others have a name, while the service with the label weave.single that owns it in a network is down.
func (l *Loop) Vacant(name, network string) bool {
	set := l.setOf(name)
	if set == nil {
		return false
	}
	id := l.singleOf(set, network)
	return id != "" && !slices.ContainsFunc(set.Entries, func(o dns.Owned) bool { return o.OwnerID == id })
}

func (l *Loop) singleOf(set *dns.Set, network string) (id string) {
	if l.Single == nil {
		return ""
	}
	return l.Single(strings.TrimSuffix(set.Name(), "."+string(l.Cfg.Domain)), network)
}

// displacedIn returns server.Config.Displaced for the clients in a segment.
func (l *Loop) displacedIn(segment uint16) func(netip.Addr, *dns.Set, func(netip.Addr) bool) []netip.Addr {
	return func(client netip.Addr, set *dns.Set, sees func(netip.Addr) bool) []netip.Addr {
		if !slices.ContainsFunc(set.Entries, l.isGuest) { // the usual case allocates nothing
			return nil
		}
		var networks []string
		if l.Networks != nil {
			networks = slices.Collect(maps.Keys(l.Networks(client.Unmap())))
		}
		if networks == nil && l.NetworkName != nil {
			networks = []string{l.NetworkName(segment)}
		}
		return l.Displaced(set.Name(), sees, networks...)
	}
}
