package netlink

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"

	vnl "github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// Inside makes the namespace that this process is in have what a says, on an interface that is there already and leads
// somewhere else than to a bridge: a TAP. Addresses that a does not name go. Without any the interface is left as it is
// and only what would outlive it is removed. A namespace without a default route in the family of a gateway gets one through
// that, if it has an address of the family.
func Inside(ctx context.Context, a runtime.Attachment, gateways []netip.Addr, log *slog.Logger) ([]string, error) {
	h, err := Open(Config{MTU: a.MTU}, log)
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
	if len(a.Addresses) == 0 {
		if a.Segment == 0 { // there are none to others
			if err := h.ns.forgetShortcuts(); err != nil {
				h.log.Debug("cannot remove the rules for shortcuts", "err", err)
			}
		}
		seen = runtime.Seen{Filter: seen.Filter, Resolvers: seen.Resolvers}
	} else if !seen.Present {
		return nil, fmt.Errorf("there is no interface %s", a.Name())
	}
	warnings, err := h.perform(ctx, runtime.Plan(a, "", seen), h.ns, tolerance(a))
	if err == nil && len(a.Addresses) > 0 {
		h.fitSuperFrames(h.ns, a.Name(), a.MTU)
		for _, g := range gateways {
			ours := func(p netip.Prefix) bool { return p.Addr().Is4() == g.Is4() }
			if slices.ContainsFunc(a.Addresses, ours) {
				err = errors.Join(err, h.ns.defaultRoute(a.Name(), g))
			}
		}
	}
	return warnings, err
}

// defaultRoute leads what has no other way to a neighbour on our interface.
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
	if err := s.RouteAdd(all); err != nil {
		return fmt.Errorf("add default route: %w", err)
	}
	return nil
}

// lookDirect shows this namespace as if the other end of its interface were as it is wanted.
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
	attrs := link.Attrs()
	seen.Present, seen.Up, seen.MTU = true, netns.IsUp(attrs), attrs.MTU
	copy(seen.MAC[:], attrs.HardwareAddr)
	seen.Port = runtime.Port{Present: true, Up: true, Hairpin: true, MTU: attrs.MTU}
	if seen.Addresses, seen.Deprecated, err = h.ns.allAddresses(link); err != nil {
		return seen, err
	}
	return seen, h.observeRoutes(h.ns, link, &seen)
}
