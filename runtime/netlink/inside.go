package netlink

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	vnl "github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// UpdateInside applies an attachment in the namespace at path, to an existing TAP that is not on a bridge. It removes the addresses in
// drop. Addresses and routes that other programs added stay. If a has no addresses, it leaves the interface alone and removes only the
// state that would outlive it. It adds a default route through each gateway, if a has an address of that IP version and the namespace has
// no such route.
func UpdateInside(ctx context.Context, path string, a runtime.Attachment, drop []netip.Prefix, gateways []netip.Addr) ([]string, error) {
	h, err := Open(Config{MTU: a.MTU, Namespace: path}, nil)
	if err != nil {
		return nil, err
	}
	defer h.Close()
	h.direct, h.ns.mtu = true, h.MTU()
	seen, err := h.observeDirect(a.Name())
	if err != nil {
		return nil, err
	}
	if a.MTU == 0 {
		a.MTU = seen.MTU
	}
	a.Target.ID = h.ns.ID
	want := a
	if len(a.Addresses) == 0 {
		if a.Segment == 0 { // only the default network has shortcuts
			if err := h.ns.forgetShortcuts(); err != nil {
				h.log.Debug("cannot remove the rules for shortcuts", "err", err)
			}
		}
		seen = runtime.Seen{Filter: seen.Filter, QueryRoute: seen.QueryRoute}
	} else if !seen.Present {
		return nil, fmt.Errorf("there is no interface %s", a.Name())
	} else {
		want.Addresses = runtime.Add(runtime.Remove(seen.Addresses, drop), a.Addresses)
		want.MulticastRoute = a.MulticastRoute || seen.MulticastRoute
		_ = h.ns.SetSysctl("net/ipv4/conf/"+a.Name()+"/promote_secondaries", "1") // or a subnet's first address takes its others along
	}
	steps := runtime.Plan(want, "", seen)
	if seen.Present && !seen.Up { // the TAP is new
		steps = append(runtime.InnerTuning(h.ns.ID, a.Name()), steps...)
	}
	warnings, err := h.perform(ctx, steps, h.ns, tolerance(a))
	if err == nil && len(a.Addresses) > 0 {
		h.fitSuperFrames(h.ns, a.Name(), a.MTU)
		for _, of := range []string{"ipv4/conf/all", "ipv4/conf/" + a.Name(), "ipv6/conf/" + a.Name()} { // the routes must hold without a daemon
			_ = h.ns.SetSysctl("net/"+of+"/ignore_routes_with_linkdown", "0")
		}
		// So must the neighbours. A request for one that is lost during a restart would be repeated only after a second.
		_ = h.ns.SetSysctl("net/ipv4/conf/"+a.Name()+"/arp_evict_nocarrier", "0") // since Linux 5.16
		_ = h.ns.SetSysctl("net/ipv6/conf/"+a.Name()+"/ndisc_evict_nocarrier", "0")
		for _, g := range gateways {
			ours := func(p netip.Prefix) bool { return p.Addr().Is4() == g.Is4() }
			if slices.ContainsFunc(a.Addresses, ours) {
				err = errors.Join(err, h.ns.defaultRoute(a.Name(), g))
			}
		}
	}
	return warnings, err
}

// defaultRoute adds a default route through a gateway on an interface, unless there is one or the interface lacks its IP version.
func (s *namespace) defaultRoute(name string, gateway netip.Addr) error {
	link, err := s.LinkByName(name)
	if err != nil {
		return err
	}
	all := &vnl.Route{Dst: netns.Everything(gateway.Is6()), Table: unix.RT_TABLE_MAIN}
	family := nl.GetIPFamily(gateway.AsSlice())
	have, err := netns.Retry(func() ([]vnl.Route, error) {
		return s.RouteListFiltered(family, all, vnl.RT_FILTER_DST|vnl.RT_FILTER_TABLE)
	})
	if err != nil || len(have) > 0 {
		return err
	}
	all.LinkIndex, all.Gw, all.Flags = link.Attrs().Index, gateway.AsSlice(), int(vnl.FLAG_ONLINK)
	if err := s.RouteAdd(all); err != nil && !lacksIPv6(link.Attrs().MTU, gateway, err) {
		return fmt.Errorf("add default route: %w", err)
	}
	return nil
}

// observeDirect returns the state of the Host's own namespace. It pretends that the port is as wanted, since a TAP has none.
func (h *Host) observeDirect(name string) (runtime.Seen, error) {
	var seen runtime.Seen
	h.observeRules(h.ns, &seen)
	link, err := h.ns.LinkByName(name)
	if netns.IsGone(err) {
		return seen, nil
	}
	if err != nil {
		return seen, fmt.Errorf("look for %s: %w", name, err)
	}
	seen.Port = runtime.Port{Present: true, Up: true, Hairpin: true, MTU: link.Attrs().MTU}
	err = h.ns.observeLink(link, &seen)
	return seen, err
}
