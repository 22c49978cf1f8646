package netlink

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// Numbers of the routing rules that send replies from service addresses to the right bridge.
const (
	rulePriority = 6783
	serviceTable = 0x57650000 // "We"
	// noDefault is the longest prefix that the rules ignore in the main table: default routes, even split ones (see runtime.Overlap).
	noDefault = 7
)

// EnsureService adds service addresses to the bridge. They have link scope, so the host answers containers there without being part of
// their subnets. Attached namespaces get a route to the whole service range. Addresses from an earlier daemon stay, see ServiceAddresses.
// It is idempotent.
//
// Routing rules send replies along the host's specific routes, and otherwise to the bridge. They are omitted if bound says that the
// server's sockets are bound to the bridge and reverse path filtering is off. Any such rule costs a route lookup for the source of each of
// the host's packets, which is 2 to 3% of a round trip on the kernel path.
func (h *Host) EnsureService(addrs []netip.Addr, bound bool) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	link, err := h.ns.LinkByName(h.cfg.Bridge)
	if err != nil {
		return fmt.Errorf("service address: %w", err)
	}
	for _, a := range addrs {
		if err := h.addService(link, a); err != nil {
			return err
		}
	}
	h.service, h.bound = addrs[0], bound
	h.AllowNames()
	there, err := h.servicesOf(link)
	if err != nil {
		return err
	}
	h.services = there[link.Attrs().Index]
	if err := h.separateBridges(); err != nil {
		return err
	}
	return h.setServiceRules(link, bound && h.acceptsAnySource())
}

// separateBridges makes the bridges of several daemons answer ARP only for their own addresses (arp_ignore in
// Documentation/networking/ip-sysctl.rst). Otherwise a container could resolve an address that only another daemon serves so far.
func (h *Host) separateBridges() error {
	all, err := h.servicesOf(nil)
	if err != nil || len(all) < 2 {
		return err
	}
	for index := range all {
		link, err := h.ns.LinkByIndex(index)
		if err == nil {
			err = h.ns.SetSysctl("net/ipv4/conf/"+link.Attrs().Name+"/arp_ignore", "1")
		}
		if err != nil {
			h.log.Debug("cannot restrict ARP on a bridge", "err", err)
		}
	}
	return nil
}

// AddService adds one service address to the bridge.
func (h *Host) AddService(addr netip.Addr) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	link, err := h.ns.LinkByName(h.cfg.Bridge)
	if err != nil {
		return fmt.Errorf("service address: %w", err)
	}
	return h.addService(link, addr)
}

func (h *Host) addService(bridge vnl.Link, addr netip.Addr) error {
	err := h.ns.AddrAdd(bridge, &vnl.Addr{IPNet: netns.IPNet(netns.Single(addr)), Scope: unix.RT_SCOPE_LINK})
	if err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("service address %s: %w", addr, err)
	}
	if !slices.Contains(h.services, addr) {
		h.services = append(h.services, addr)
	}
	return nil
}

// AnnounceService announces a service address, so that containers that asked for it too early need not ask again.
func (h *Host) AnnounceService(addr netip.Addr) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	link, err := h.ns.LinkByName(h.cfg.Bridge)
	if err != nil {
		return fmt.Errorf("announce %s: %w", addr, err)
	}
	return h.ns.Send(link.Attrs().Index, runtime.Announcement(macOf(link), addr))
}

// ServiceAddresses lists the service addresses that the bridge has.
func (h *Host) ServiceAddresses() ([]netip.Addr, error) {
	link, err := h.ns.LinkByName(h.cfg.Bridge)
	if err != nil {
		return nil, fmt.Errorf("service addresses: %w", err)
	}
	all, err := h.servicesOf(link)
	return all[link.Attrs().Index], err
}

// servicesOf returns the service addresses by interface index, for one interface or for all if link is nil.
func (h *Host) servicesOf(link vnl.Link) (map[int][]netip.Addr, error) {
	list, err := netns.Retry(func() ([]vnl.Addr, error) { return h.ns.AddrList(link, vnl.FAMILY_V4) })
	if err != nil {
		return nil, fmt.Errorf("list service addresses: %w", err)
	}
	out := map[int][]netip.Addr{}
	for _, a := range list {
		if p, ok := netns.Prefix(a.IPNet); ok && runtime.ServiceRange().Contains(p.Addr()) {
			out[a.LinkIndex] = append(out[a.LinkIndex], p.Addr())
		}
	}
	return out, nil
}

// setServiceRules adds the bridge to the routing rules, or removes it if needless is set. Several daemons share the rules, as they share
// the addresses. A reply leaves by the bridge that its socket is bound to, and reverse path filtering accepts any of the bridges.
func (h *Host) setServiceRules(bridge vnl.Link, needless bool) error {
	bridges, err := h.serviceBridges()
	if err != nil {
		return err
	}
	own := bridge.Attrs().Index
	bridges = slices.DeleteFunc(bridges, func(index int) bool { return index == own })
	if !needless {
		bridges = append(bridges, own)
	}
	rules := serviceRules()
	if len(bridges) == 0 {
		for _, r := range rules {
			_ = h.ns.RuleDel(r) // it may not exist
		}
		_ = h.ns.RouteDel(routeBy([]int{own}))
		return nil
	}
	if err := h.ns.RouteReplace(routeBy(bridges)); err != nil {
		return fmt.Errorf("route of service addresses: %w", err)
	}
	for _, r := range rules {
		if err := h.ns.RuleAdd(r); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("rule of service addresses: %w", err)
		}
	}
	return nil
}

// serviceBridges returns the indexes of the interfaces that the routing rules lead to.
func (h *Host) serviceBridges() ([]int, error) {
	list, err := netns.Retry(func() ([]vnl.Route, error) {
		return h.ns.RouteListFiltered(vnl.FAMILY_V4, &vnl.Route{Table: serviceTable}, vnl.RT_FILTER_TABLE)
	})
	if err != nil {
		return nil, fmt.Errorf("list routes of service addresses: %w", err)
	}
	var out []int
	for _, r := range list {
		hops := r.MultiPath
		if len(hops) == 0 {
			hops = []*vnl.NexthopInfo{{LinkIndex: r.LinkIndex}}
		}
		for _, hop := range hops {
			if _, err := h.ns.LinkByIndex(hop.LinkIndex); err == nil {
				out = append(out, hop.LinkIndex)
			}
		}
	}
	return out, nil
}

// routeBy returns a default route in serviceTable through these interfaces.
func routeBy(bridges []int) *vnl.Route {
	all := &vnl.Route{Dst: netns.Everything(false), Scope: vnl.SCOPE_LINK, Table: serviceTable}
	if len(bridges) == 1 {
		all.LinkIndex = bridges[0]
		return all
	}
	for _, index := range bridges {
		all.MultiPath = append(all.MultiPath, &vnl.NexthopInfo{LinkIndex: index})
	}
	return all
}

// acceptsAnySource reports whether the bridge accepts packets without a route back to their source (rp_filter in
// Documentation/networking/ip-sysctl.rst). It turns loose mode off on the bridge. That default of many systems passes everything anyway on
// a host with a default route.
func (h *Host) acceptsAnySource() bool {
	own := "net/ipv4/conf/" + h.cfg.Bridge + "/rp_filter"
	all, err := h.ns.Sysctl("net/ipv4/conf/all/rp_filter")
	if err != nil || all != "0" {
		return false
	}
	if value, err := h.ns.Sysctl(own); err != nil || value == "1" {
		return false
	}
	return h.ns.SetSysctl(own, "0") == nil
}

// serviceRules returns the two routing rules in order: the host's specific routes, for clients that are reached by them, and then the table
// with the bridges.
func serviceRules() []*vnl.Rule {
	own, bridge := vnl.NewRule(), vnl.NewRule()
	for i, r := range []*vnl.Rule{own, bridge} {
		r.Family, r.Src, r.Priority = unix.AF_INET, netns.IPNet(runtime.ServiceRange()), rulePriority+i
	}
	own.Table, own.SuppressPrefixlen = unix.RT_TABLE_MAIN, noDefault
	bridge.Table = serviceTable
	return []*vnl.Rule{own, bridge}
}

// Name returns the name of the bridge.
func (h *Host) Name() string { return h.cfg.Bridge }
