package runtime

import (
	"fmt"
	"net/netip"
	"slices"
)

// Route is an entry of the host's routing tables.
type Route struct {
	Prefix netip.Prefix
	Device string
}

// NextHop is a route through a container's interface.
type NextHop struct {
	To  netip.Prefix
	Via netip.Addr // the gateway; invalid for an on-link route

	MTU, AdvMSS, Priority int  // 0: the kernel's default
	Table, Scope          *int // nil: the kernel's default
}

// shortestNetwork is the shortest prefix length that counts as a network. IANA assigns no larger blocks, and no private range is larger.
const shortestNetwork = 8

// Overlap returns a route that overlaps a subnet, ignoring the devices for which ours is true. It also ignores default routes, even split
// ones, because any specific route takes precedence over them.
func Overlap(subnet netip.Prefix, routes []Route, ours func(device string) bool) (Route, bool) {
	for _, r := range routes {
		if subnet.Overlaps(r.Prefix) && !ours(r.Device) && !partOfDefault(r, routes) {
			return r, true
		}
	}
	return Route{}, false
}

// WithoutDefault returns the routes that are neither a default route nor a part of one.
func WithoutDefault(routes []Route) []Route {
	short := slices.DeleteFunc(slices.Clone(routes), func(r Route) bool { return r.Prefix.Bits() >= shortestNetwork })
	return slices.DeleteFunc(slices.Clone(routes), func(r Route) bool { return partOfDefault(r, short) })
}

// partOfDefault reports whether a route is a default route or a part of one. A VPN that takes all traffic adds two halves, 0.0.0.0/1 and
// 128.0.0.0/1, which override the host's default route. To exclude a network, it adds all prefixes around that network, down to the
// network's own length. Unlike a network behind the VPN, these are not within other routes of the same device.
func partOfDefault(r Route, routes []Route) bool {
	if r.Prefix.Bits() < shortestNetwork {
		return true
	}
	covered := 0.0 // share of the address space in the device's short prefixes
	for _, o := range routes {
		if o.Device != r.Device || o.Prefix.Addr().Is4() != r.Prefix.Addr().Is4() || o.Prefix.Bits() >= shortestNetwork {
			continue
		}
		if o.Prefix.Overlaps(r.Prefix) {
			return false
		}
		covered += 1 / float64(int(1)<<o.Prefix.Bits())
	}
	return covered > 0.5
}

// Overlaps returns a warning for each address whose subnet the host also reaches by another route. Traffic of the host, and of containers
// that leave through it, may then be misrouted. Routes through the devices own are ignored.
func Overlaps(addresses []netip.Prefix, routes []Route, own ...string) []string {
	var warnings []string
	for _, a := range addresses {
		r, found := Overlap(a.Masked(), routes, func(device string) bool { return slices.Contains(own, device) })
		if found {
			warnings = append(warnings, fmt.Sprintf("address %s overlaps with the host's route %s via %s; "+
				"choose another subnet if the container cannot reach what is behind that route", a, r.Prefix, r.Device))
		}
	}
	return warnings
}
