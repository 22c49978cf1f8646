package netlink

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// Overlapping returns a route of the process's namespace that overlaps p, see runtime.Overlap. It ignores interfaces whose names have the
// prefix ours. It needs no privileges.
func Overlapping(p netip.Prefix, ours string) (runtime.Route, bool, error) {
	routes, err := ownRoutes()
	r, found := runtime.Overlap(p, routes, func(device string) bool { return strings.HasPrefix(device, ours) })
	return r, found, err
}

// RoutesInto returns the destinations of all routes of the process's namespace that overlap p.
func RoutesInto(p netip.Prefix) ([]netip.Prefix, error) {
	routes, err := ownRoutes()
	var out []netip.Prefix
	for {
		r, found := runtime.Overlap(p, routes, func(string) bool { return false })
		if !found {
			return out, err
		}
		out = append(out, r.Prefix)
		routes = slices.DeleteFunc(routes, func(o runtime.Route) bool { return o == r })
	}
}

// DeviceTo returns the interface by which the process's namespace sends to an address, or "" if there is none. from may be invalid.
func DeviceTo(to, from netip.Addr) string {
	var options vnl.RouteGetOptions
	if from.BitLen() == to.BitLen() {
		options.SrcAddr = from.AsSlice()
	}
	routes, err := vnl.RouteGetWithOptions(to.AsSlice(), &options)
	if err != nil || len(routes) == 0 {
		return ""
	}
	return deviceOf(&vnl.Handle{}, routes[0], map[int]string{})
}

// ownRoutes lists the routes of the calling thread's namespace.
func ownRoutes() ([]runtime.Route, error) { return routesOf(&vnl.Handle{}) }

// overlaps returns a warning for each address whose subnet the host also reaches by another interface.
func (h *Host) overlaps(addresses []netip.Prefix) []string {
	if len(addresses) == 0 {
		return nil
	}
	routes, err := h.ns.routes()
	if err != nil {
		h.log.Warn("cannot read the host's routes; new addresses may overlap them", "err", err)
	}
	return runtime.Overlaps(addresses, routes, h.cfg.Bridge)
}

// asideTOS is DSCP 7, which is in the pool for experiments (RFC 2474, section 6).
const asideTOS = 0x1c

// SetAside replaces the IPv4 subnets that are reserved by routes on the bridge. Engines do not choose a subnet that the host has a route
// to. The routes match an unused type of service, so they divert no traffic.
func (h *Host) SetAside(subnets []netip.Prefix) error {
	bridge, err := h.ns.LinkByName(h.cfg.Bridge)
	if err != nil {
		return err
	}
	like := vnl.Route{LinkIndex: bridge.Attrs().Index, Tos: asideTOS, Scope: vnl.SCOPE_LINK}
	had, err := netns.Retry(func() ([]vnl.Route, error) {
		return h.ns.RouteListFiltered(vnl.FAMILY_V4, &like, vnl.RT_FILTER_OIF|vnl.RT_FILTER_TOS)
	})
	for _, r := range had {
		if p, _ := netns.Prefix(r.Dst); !slices.Contains(subnets, p) {
			like.Dst = r.Dst
			err = errors.Join(err, h.ns.RouteDel(&like))
		}
	}
	for _, p := range subnets {
		like.Dst = netns.IPNet(p)
		err = errors.Join(err, h.ns.RouteReplace(&like))
	}
	return err
}

func (s *namespace) routes() ([]runtime.Route, error) { return routesOf(s.Handle) }

// routesOf returns the routes that apply to unmarked packets from any source: those in the main table, and those in tables that policy
// routing selects. If a rule selects a table for some destinations only, its routes are narrowed to those.
func routesOf(h *vnl.Handle) ([]runtime.Route, error) {
	list, err := netns.Retry(func() ([]vnl.Route, error) {
		return h.RouteListFiltered(vnl.FAMILY_ALL, &vnl.Route{Table: unix.RT_TABLE_UNSPEC}, vnl.RT_FILTER_TABLE)
	})
	if err != nil {
		return nil, fmt.Errorf("list the host's routes: %w", err)
	}
	tables, devices := tablesOf(h), map[int]string{}
	var out []runtime.Route
	for _, r := range list {
		to, ok := netns.Prefix(r.Dst)
		if !ok || r.Type != unix.RTN_UNICAST || r.Tos == asideTOS || backsSite(r) || to.Addr().IsLinkLocalUnicast() {
			continue
		}
		for _, of := range tables[r.Table] {
			if !of.Overlaps(to) {
				continue
			}
			if of.Bits() > to.Bits() {
				to = of
			}
			out = append(out, runtime.Route{Prefix: to, Device: deviceOf(h, r, devices)})
			break
		}
	}
	return out, nil
}

// deviceOf returns the name of a route's interface. known caches the names.
func deviceOf(h *vnl.Handle, r vnl.Route, known map[int]string) string {
	name, ok := known[r.LinkIndex]
	if !ok {
		name = "several interfaces"
		if link, err := h.LinkByIndex(r.LinkIndex); err == nil {
			name = link.Attrs().Name
		}
		known[r.LinkIndex] = name
	}
	return name
}

// tablesOf returns the destinations for which each routing table is used. A kernel without policy routing has only the main table.
func tablesOf(h *vnl.Handle) map[int][]netip.Prefix {
	everywhere := map[int]netip.Prefix{
		unix.AF_INET: netip.PrefixFrom(netip.IPv4Unspecified(), 0), unix.AF_INET6: netip.PrefixFrom(netip.IPv6Unspecified(), 0),
	}
	tables := map[int][]netip.Prefix{unix.RT_TABLE_MAIN: {everywhere[unix.AF_INET], everywhere[unix.AF_INET6]}}
	rules, _ := netns.Retry(func() ([]vnl.Rule, error) { return h.RuleList(vnl.FAMILY_ALL) })
	for _, r := range rules {
		to, known := everywhere[r.Family]
		if !known || r.Table == unix.RT_TABLE_UNSPEC || r.Table == unix.RT_TABLE_LOCAL || r.Table == unix.RT_TABLE_MAIN || isSelective(r) {
			continue
		}
		if dst, ok := netns.Prefix(r.Dst); ok && !r.Invert {
			to = dst
		}
		tables[r.Table] = append(tables[r.Table], to)
	}
	return tables
}

// isSelective reports whether a rule matches on anything but the destination. An inverted rule matches most packets, and does not count.
func isSelective(r vnl.Rule) bool {
	ports := r.Dport != nil || r.Sport != nil || r.IPProto != 0
	return !r.Invert && (r.Src != nil || r.Mark != 0 || r.IifName != "" || r.OifName != "" || r.Tos != 0 || r.TunID != 0 || r.UIDRange != nil || ports)
}

// AddRoutes adds routes through an interface in a target's namespace. An existing route stays, because another interface came first.
// IPv6 routes are left out if the interface has no IPv6.
func (h *Host) AddRoutes(t runtime.Target, name string, list []runtime.NextHop) error {
	if len(list) == 0 {
		return nil
	}
	inside, err := h.enter(t)
	if err != nil {
		return err
	}
	defer inside.Close()
	link, err := inside.LinkByName(name)
	if err != nil {
		return fmt.Errorf("look for %s: %w", name, err)
	}
	for _, r := range list {
		route := &vnl.Route{
			LinkIndex: link.Attrs().Index, Dst: netns.IPNet(r.To.Masked()), Scope: vnl.SCOPE_LINK, MTU: r.MTU, AdvMSS: r.AdvMSS, Priority: r.Priority,
		}
		if r.Via.IsValid() {
			route.Gw, route.Flags, route.Scope = r.Via.AsSlice(), int(vnl.FLAG_ONLINK), vnl.SCOPE_UNIVERSE
		}
		if r.Table != nil {
			route.Table = *r.Table
		}
		if r.Scope != nil {
			route.Scope = vnl.Scope(*r.Scope)
		}
		if err := inside.RouteAdd(route); err != nil && !errors.Is(err, unix.EEXIST) && !lacksIPv6(link.Attrs().MTU, r.To.Addr(), err) {
			return fmt.Errorf("add the route to %s by %s: %w", r.To, r.Via, err)
		}
	}
	return nil
}

// Locals returns the prefixes of the host and its containers: the host's own addresses, and the subnets of its [netns.LocalBridges].
// Any other interface may lead to other machines.
func (h *Host) Locals() ([]netip.Prefix, error) {
	inside, err := netns.LocalBridges(h.ns.Handle, func(string) bool { return true })
	if err != nil {
		return nil, fmt.Errorf("list bridges: %w", err)
	}
	addrs, err := netns.Retry(func() ([]vnl.Addr, error) { return h.ns.AddrList(nil, vnl.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list addresses: %w", err)
	}
	var out []netip.Prefix
	for _, a := range addrs {
		if p, ok := netns.Prefix(a.IPNet); ok && inside[a.LinkIndex] {
			out = append(out, p.Masked())
		} else if ok {
			out = append(out, netns.Single(p.Addr()))
		}
	}
	return out, nil
}
