package netlink

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	vnl "github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/runtime/netlink/netns"
)

// Lives reports whether an attached namespace still exists. If it does not, Lives removes its guard.
func (h *Host) Lives(t runtime.Target) bool {
	if h.ns.HasLink(t.HostPort()) {
		return true
	}
	_, err := h.inspect(t)
	if !errors.Is(err, ErrNoTarget) {
		return true
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.GuardDetached(t, nil)
	return false
}

// Interface returns the MAC address and the addresses, except IPv6 link-local ones, of a namespace's interface. It reports false if there
// is none. It reads nothing else, so it is cheap enough for hundreds of containers.
func (h *Host) Interface(t runtime.Target) (runtime.MAC, []netip.Prefix, bool, error) {
	inside, err := h.enter(t)
	if err != nil {
		return runtime.MAC{}, nil, false, fmt.Errorf("inspect %s: %w", t, err)
	}
	defer inside.Close()
	link, err := h.inner(inside)
	if netns.IsGone(err) {
		return runtime.MAC{}, nil, false, nil
	}
	if err != nil {
		return runtime.MAC{}, nil, false, err
	}
	addresses, err := inside.addresses(link)
	return macOf(link), addresses, err == nil, err
}

// Broken reports whether a namespace's interface is missing, down, or without addresses or a route to its IPv4 subnet. One that the container
// has put on a bridge needs neither. Broken reports false if it cannot tell.
func (h *Host) Broken(t runtime.Target) bool {
	inside, err := h.enter(t)
	if err != nil {
		return false
	}
	defer inside.Close()
	port, err := h.ns.LinkByName(inside.port)
	if err != nil {
		return netns.IsGone(err)
	}
	link, err := inside.LinkByIndex(port.Attrs().ParentIndex) // the container may have renamed it
	if err != nil {
		return netns.IsGone(err)
	}
	if up := netns.IsUp(link.Attrs()); !up || link.Attrs().MasterIndex != 0 {
		return !up
	}
	addresses, err := inside.addresses(link)
	if err != nil {
		return false
	}
	routes, _, err := inside.routesBy(link)
	return len(addresses) == 0 || err == nil && runtime.Unrouted(addresses, func(subnet netip.Prefix) bool { return slices.Contains(routes, subnet) })
}

// Bridge returns the bridge's MAC address and addresses, except IPv6 link-local ones. It reports false if there is no bridge.
func (h *Host) Bridge() (runtime.MAC, []netip.Prefix, bool, error) {
	b, err := h.bridge()
	if err != nil || !b.Present {
		return runtime.MAC{}, nil, false, err
	}
	link, err := h.ns.LinkByName(h.cfg.Bridge)
	if err != nil {
		return runtime.MAC{}, nil, false, fmt.Errorf("inspect bridge: %w", err)
	}
	addresses, err := h.ns.addresses(link)
	return b.MAC, addresses, true, err
}

func (h *Host) inspect(t runtime.Target) (runtime.Seen, error) {
	inside, err := h.enter(t)
	if err != nil {
		return runtime.Seen{}, err
	}
	defer inside.Close()
	return h.observe(inside)
}

// observe returns the state of a namespace. It returns ErrForeign if an interface with weave's name is not paired with the host's port.
func (h *Host) observe(inside *namespace) (runtime.Seen, error) {
	var seen runtime.Seen
	port, err := h.ns.LinkByName(inside.port)
	switch {
	case err == nil:
		if seen.Port, err = h.port(port); err != nil {
			return seen, err
		}
	case !netns.IsGone(err):
		return seen, fmt.Errorf("look for %s: %w", inside.port, err)
	}
	h.observeRules(inside, &seen)
	link, err := h.inner(inside)
	if netns.IsGone(err) {
		return seen, nil
	}
	if err != nil {
		return seen, fmt.Errorf("look for %s: %w", runtime.InnerOf(h.segment), err)
	}
	a := link.Attrs()
	if !seen.Port.Present || link.Type() != "veth" || a.ParentIndex != port.Attrs().Index || port.Attrs().ParentIndex != a.Index {
		return seen, fmt.Errorf("%w: %s in this container; if no other weave daemon needs it, remove it with: ip link delete %[2]s",
			ErrForeign, inside.inner)
	}
	if h.segment != 0 {
		seen.Interface = a.Name
	}
	err = inside.observeLink(link, &seen)
	return seen, err
}

// inner returns the container's end of the veth. On the default network it looks up the name. In a segment it follows the port, because an
// engine may have renamed the interface.
func (h *Host) inner(inside *namespace) (vnl.Link, error) {
	if h.segment == 0 {
		return inside.LinkByName(inside.inner)
	}
	port, err := h.ns.LinkByName(inside.port)
	if err != nil {
		return nil, err
	}
	return inside.LinkByIndex(port.Attrs().ParentIndex)
}

// observeRules reads the namespace's multicast filter and its route for queries. It only logs a failure: on a kernel without nf_tables, the
// step that changes them will report it.
func (h *Host) observeRules(inside *namespace, seen *runtime.Seen) {
	var err error
	if seen.Filter, err = firewall.Filter(inside.NS, inside.inner, inside.mtu); err != nil {
		h.log.Debug("cannot read the multicast filter", "in", inside.ID, "err", err)
	}
	if seen.QueryRoute, err = inside.routesQueries(); err != nil {
		h.log.Debug("cannot read the route for queries", "in", inside.ID, "err", err)
	}
}

// observeLink records the state of an interface, with its addresses and which of weave's routes it has.
func (s *namespace) observeLink(link vnl.Link, seen *runtime.Seen) (err error) {
	seen.Present, seen.Up, seen.MTU, seen.MAC = true, netns.IsUp(link.Attrs()), link.Attrs().MTU, macOf(link)
	if seen.Addresses, seen.Deprecated, err = s.allAddresses(link); err != nil {
		return err
	}
	routes, sites, err := s.routesBy(link)
	seen.Sites = sites
	seen.MulticastRoute, seen.Service = slices.Contains(routes, runtime.Multicast()), slices.Contains(routes, runtime.ServiceRange())
	return err
}

// macOf returns an interface's MAC address, or zero if it has none.
func macOf(link vnl.Link) (mac runtime.MAC) {
	copy(mac[:], link.Attrs().HardwareAddr)
	return mac
}

func (h *Host) port(link vnl.Link) (runtime.Port, error) {
	a := link.Attrs()
	p := runtime.Port{Present: true, Up: netns.IsUp(a), MTU: a.MTU}
	var err error
	if p.Master, err = h.master(link); err != nil || p.Master == "" {
		return p, err
	}
	flags, err := h.ns.PortFlags(link)
	p.Hairpin = err == nil && flags.Has(a.Index, nl.IFLA_BRPORT_MODE, 1) // false if the master is not a bridge
	return p, nil
}

// addresses returns an interface's addresses in the kernel's order, except IPv6 link-local ones.
func (s *namespace) addresses(link vnl.Link) ([]netip.Prefix, error) {
	all, _, err := s.allAddresses(link)
	return all, err
}

// allAddresses is like addresses, and also returns the deprecated ones.
func (s *namespace) allAddresses(link vnl.Link) (all, deprecated []netip.Prefix, err error) {
	list, err := netns.Retry(func() ([]vnl.Addr, error) { return s.AddrList(link, vnl.FAMILY_ALL) })
	if err != nil {
		return nil, nil, fmt.Errorf("list addresses of %s: %w", link.Attrs().Name, err)
	}
	for _, a := range list {
		p, ok := netns.Prefix(a.IPNet)
		if !ok || p.Addr().Is6() && p.Addr().IsLinkLocalUnicast() {
			continue
		}
		all = append(all, p)
		if a.Flags&unix.IFA_F_DEPRECATED != 0 {
			deprecated = append(deprecated, p)
		}
	}
	return all, deprecated, nil
}

// routesBy returns the destinations of the main table's routes through an interface. It returns weave's routes to sites separately.
func (s *namespace) routesBy(link vnl.Link) (to []netip.Prefix, sites []runtime.Site, err error) {
	filter := &vnl.Route{LinkIndex: link.Attrs().Index, Table: unix.RT_TABLE_MAIN}
	list, err := netns.Retry(func() ([]vnl.Route, error) {
		return s.RouteListFiltered(vnl.FAMILY_ALL, filter, vnl.RT_FILTER_OIF|vnl.RT_FILTER_TABLE)
	})
	if err != nil {
		return nil, nil, fmt.Errorf("list routes of %s: %w", link.Attrs().Name, err)
	}
	for _, r := range list {
		p, _ := netns.Prefix(r.Dst)
		if via, ok := netip.AddrFromSlice(r.Gw); ok && r.Protocol == siteProtocol && r.Priority == siteMetric {
			sites = append(sites, runtime.Site{Subnet: p, Via: via.Unmap()})
		} else {
			to = append(to, p)
		}
	}
	return to, sites, nil
}
