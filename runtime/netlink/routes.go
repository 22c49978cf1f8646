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

// Overlapping returns a route of this process's network namespace that leads into the prefix; false if there is none, see
// runtime.Overlap. Routes by interfaces whose names begin with ours do not count. It needs no privileges.
func Overlapping(p netip.Prefix, ours string) (runtime.Route, bool, error) {
	routes, err := ownRoutes()
	r, found := runtime.Overlap(p, routes, func(device string) bool { return strings.HasPrefix(device, ours) })
	return r, found, err
}

// RoutesInto lists where the routes of this process's network namespace lead that are about a part of the prefix, see Overlapping.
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

// ownRoutes lists the routes of the calling thread's namespace.
func ownRoutes() ([]runtime.Route, error) {
	h, err := vnl.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return nil, fmt.Errorf("list the host's routes: %w", err)
	}
	defer h.Close()
	return routesOf(h)
}

// overlaps returns a warning for each address whose subnet the host also reaches by another interface.
func (h *Host) overlaps(addresses []netip.Prefix) []string {
	if len(addresses) == 0 {
		return nil
	}
	routes, err := h.ns.routes()
	if err != nil {
		h.log.Warn("cannot tell whether addresses overlap with routes", "err", err)
	}
	return runtime.Overlaps(addresses, routes, h.cfg.Bridge)
}

// asideTOS is DSCP 7, which is in the pool for experiments (RFC 2474, section 6).
const asideTOS = 0x1c

// SetAside gives the bridge routes to these IPv4 subnets, in place of those before. Engines choose no subnet that the host has a route to. The
// routes are for a type of service that nobody uses, so that the host's traffic goes where it went.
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

// routesOf lists where packets may go that have no mark, whatever they come from: the main table, and those that rules of policy
// routing lead to. Of a table that a rule uses for some destinations, only these count.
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
		if !ok || r.Type != unix.RTN_UNICAST || r.Tos == asideTOS || to.Addr().IsLinkLocalUnicast() {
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

// deviceOf names the interface of a route; known keeps the names.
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

// tablesOf tells for which destinations routing tables are used, see routesOf. A kernel without policy routing has the main table
// only.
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

// special tells that a rule is for some packets only, by something else than where they go. An inverted one is for all others.
func isSelective(r vnl.Rule) bool {
	ports := r.Dport != nil || r.Sport != nil || r.IPProto != 0
	return !r.Invert && (r.Src != nil || r.Mark != 0 || r.IifName != "" || r.OifName != "" || r.Tos != 0 || r.TunID != 0 || r.UIDRange != nil || ports)
}

// AddRoutes leads through an interface in a namespace. Where there is a way already, that stays: another interface's came first.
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
		route := &vnl.Route{LinkIndex: link.Attrs().Index, Dst: netns.IPNet(r.To.Masked()), Scope: vnl.SCOPE_LINK, MTU: r.MTU, AdvMSS: r.AdvMSS, Priority: r.Priority}
		if r.Via.IsValid() {
			route.Gw, route.Flags, route.Scope = r.Via.AsSlice(), int(vnl.FLAG_ONLINK), vnl.SCOPE_UNIVERSE
		}
		if r.Table != nil {
			route.Table = *r.Table
		}
		if r.Scope != nil {
			route.Scope = vnl.Scope(*r.Scope)
		}
		if err := inside.RouteAdd(route); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("add the route to %s by %s: %w", r.To, r.Via, err)
		}
	}
	return nil
}

// Locals are the addresses of the host and of containers on it: its own, and the subnets of bridges that have nothing but veths and
// TAPs as ports and do not carry a default route. Others' machines are behind every other interface.
func (h *Host) Locals() ([]netip.Prefix, error) {
	links, err := netns.Retry(h.ns.LinkList)
	if err != nil {
		return nil, fmt.Errorf("list interfaces: %w", err)
	}
	addrs, err := netns.Retry(func() ([]vnl.Addr, error) { return h.ns.AddrList(nil, vnl.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list addresses: %w", err)
	}
	routes, err := h.ns.routes()
	if err != nil {
		return nil, err
	}
	inside := map[int]bool{}
	for _, l := range links {
		inside[l.Attrs().Index] = l.Type() == "bridge" && !slices.ContainsFunc(routes, func(r runtime.Route) bool {
			return r.Device == l.Attrs().Name && r.Prefix.Bits() == 0
		})
	}
	for _, l := range links {
		if l.Type() != "veth" && l.Type() != "tuntap" {
			inside[l.Attrs().MasterIndex] = false
		}
	}
	var out []netip.Prefix
	for _, a := range addrs {
		p, ok := netns.Prefix(a.IPNet)
		if !ok {
			continue
		}
		if inside[a.LinkIndex] {
			out = append(out, p.Masked())
		} else {
			out = append(out, netns.Single(p.Addr()))
		}
	}
	return out, nil
}
