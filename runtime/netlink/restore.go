package netlink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	vnl "github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// Restore repairs what other programs have changed in the host's namespace: the bridge, its ports, addresses, routes and sysctls. It
// returns descriptions of the repairs. wanted are the attachments whose ports may have changed.
func (h *Host) Restore(ctx context.Context, wanted []runtime.Attachment) ([]string, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	side, bridge, err := h.hostSide(wanted)
	if err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	if bridge == nil {
		return nil, fmt.Errorf("%w: %s", ErrTorn, h.cfg.Bridge)
	}
	want := runtime.Want{Bridge: runtime.Bridge{Name: h.cfg.Bridge, MTU: h.MTU()}, Uplink: runtime.Uplink{Name: h.uplink, MTU: h.MTU()}, Attachments: wanted}
	copy(want.Bridge.MAC[:], h.cfg.MAC)
	did, err := h.performAll(ctx, runtime.HostSide(want, side))
	errs := []error{err}
	for _, a := range runtime.Gone(wanted, side) {
		if _, err := h.attach(ctx, a); err == nil {
			did = append(did, "interface of "+a.Target.String())
		} else if !errors.Is(err, ErrNoTarget) { // a vanished namespace is the caller's clean-up loop's job
			errs = append(errs, err)
		}
	}
	for _, part := range []func(vnl.Link) ([]string, error){h.RestoreFast, h.restoreServices, h.restoreExposed, h.restoreForwarding, h.restoreSysctls} {
		more, err := part(bridge)
		did, errs = append(did, more...), append(errs, err)
	}
	h.updateFlows()
	h.restoreSites()
	return did, errors.Join(errs...)
}

// performAll executes steps and continues after failures. It undoes nothing.
func (h *Host) performAll(ctx context.Context, steps []runtime.Step) (did []string, err error) {
	var errs []error
	for _, s := range steps {
		switch err := h.step(ctx, s, nil); {
		case err == nil && s.Op != runtime.Tune:
			did = append(did, s.String())
		case err != nil && !s.Optional() && !netns.IsGone(err):
			errs = append(errs, fmt.Errorf("%s: %w", s, err))
		}
	}
	return did, errors.Join(errs...)
}

// hostSide reads the state of the bridge, the uplink and the ports of these attachments. bridge is nil if the bridge is missing.
func (h *Host) hostSide(wanted []runtime.Attachment) (side runtime.State, bridge vnl.Link, err error) {
	list, err := h.linksOf(wanted)
	if err != nil {
		return side, nil, fmt.Errorf("list interfaces: %w", err)
	}
	links, names := map[string]vnl.Link{}, map[int]string{}
	for _, l := range list {
		links[l.Attrs().Name], names[l.Attrs().Index] = l, l.Attrs().Name
	}
	for _, l := range list {
		if at := l.Attrs().MasterIndex; at != 0 && names[at] == "" {
			if names[at], err = h.master(l); err != nil {
				return side, nil, err
			}
		}
	}
	flags, err := h.ns.PortFlags(list...)
	if err != nil {
		return side, nil, fmt.Errorf("list ports of bridges: %w", err)
	}
	if l := links[h.uplink]; l != nil {
		a := l.Attrs()
		side.Uplink = runtime.Uplink{
			Present: true, Name: h.uplink, Up: netns.IsUp(a), MTU: a.MTU, Master: names[a.MasterIndex],
			Loose: flags.Has(a.Index, nl.IFLA_BRPORT_ISOLATED, 0),
		}
	}
	side.Seen = map[runtime.Identity]runtime.Seen{}
	for _, w := range wanted {
		l := links[w.Target.HostPort()]
		if l == nil {
			continue
		}
		a := l.Attrs()
		side.Seen[w.Target.ID] = runtime.Seen{Port: runtime.Port{
			Present: true, Up: netns.IsUp(a), MTU: a.MTU, Master: names[a.MasterIndex], Hairpin: flags.Has(a.Index, nl.IFLA_BRPORT_MODE, 1),
			Cut: slices.ContainsFunc(openPort, func(f netns.PortFlag) bool { return flags.Has(a.Index, f.Attr, 1-f.Value) }),
		}}
	}
	side.Bridge, err = h.bridge()
	return side, links[h.cfg.Bridge], err
}

// linksOf returns the bridge, the uplink and the ports of these attachments, as far as they exist. It may return other links too.
func (h *Host) linksOf(wanted []runtime.Attachment) ([]vnl.Link, error) {
	if len(wanted) > netns.FewPorts {
		return netns.Retry(h.ns.LinkList)
	}
	names := []string{h.cfg.Bridge, h.uplink}
	for _, w := range wanted {
		names = append(names, w.Target.HostPort())
	}
	var out []vnl.Link
	for _, name := range names {
		if name == "" {
			continue
		}
		l, err := h.ns.LinkByName(name)
		if err == nil {
			out = append(out, l)
		} else if !netns.IsGone(err) {
			return nil, err
		}
	}
	return out, nil
}

// restoreServices repairs the service addresses and their routing rules.
func (h *Host) restoreServices(bridge vnl.Link) (did []string, err error) {
	if len(h.services) == 0 {
		return nil, nil
	}
	there, err := h.servicesOf(bridge)
	if err != nil {
		return nil, err
	}
	for _, a := range h.services {
		if slices.Contains(there[bridge.Attrs().Index], a) {
			continue
		}
		if err := h.addService(bridge, a); err != nil {
			return did, err
		}
		did = append(did, "name server's address "+a.String())
	}
	needless := h.bound && h.acceptsAnySource()
	ruled, err := h.hasServiceRules(bridge)
	if err != nil || needless || ruled {
		return did, err
	}
	return append(did, "rules of service addresses"), h.setServiceRules(bridge, false)
}

// hasServiceRules reports whether the routing rules for service addresses exist and lead to the bridge.
func (h *Host) hasServiceRules(bridge vnl.Link) (bool, error) {
	list, err := netns.Retry(func() ([]vnl.Rule, error) { return h.ns.RuleList(vnl.FAMILY_V4) })
	if err != nil {
		return false, fmt.Errorf("list rules: %w", err)
	}
	n := 0
	for _, r := range list {
		if p, ok := netns.Prefix(r.Src); ok && p == runtime.ServiceRange() && (r.Priority == rulePriority || r.Priority == rulePriority+1) {
			n++
		}
	}
	bridges, err := h.serviceBridges()
	return n == 2 && slices.Contains(bridges, bridge.Attrs().Index), err
}

// restoreExposed repairs the exposed addresses and their routes.
func (h *Host) restoreExposed(bridge vnl.Link) (did []string, err error) {
	if len(h.exposed) == 0 {
		return nil, nil
	}
	want, _ := prefixesOf(h.exposed)
	before, err := h.ns.addresses(bridge)
	if err != nil {
		return nil, err
	}
	if missing := runtime.Remove(want, before); len(missing) > 0 {
		if _, err := h.exposeAddresses(h.exposed, nil); err != nil {
			return nil, err
		}
		after, err := h.ns.addresses(bridge)
		if err != nil {
			return nil, err
		}
		for _, p := range missing { // an IPv6 address stays missing on a host without IPv6
			if slices.Contains(after, p) {
				did = append(did, "address "+p.String())
			}
		}
		before = after
	} else {
		h.noteUnexposed(nil)
	}
	routes, err := h.ns.routes()
	if err != nil {
		return did, err
	}
	for _, p := range want {
		to := runtime.Route{Prefix: p.Masked(), Device: h.cfg.Bridge}
		if p.IsSingleIP() || !slices.Contains(before, p) || slices.Contains(routes, to) {
			continue
		}
		r := &vnl.Route{LinkIndex: bridge.Attrs().Index, Dst: netns.IPNet(to.Prefix), Protocol: unix.RTPROT_KERNEL}
		if is4(p) {
			r.Scope, r.Src = vnl.SCOPE_LINK, p.Addr().AsSlice()
		}
		if err := h.ns.RouteReplace(r); err != nil {
			return did, fmt.Errorf("route to %s: %w", to.Prefix, err)
		}
		routes, did = append(routes, to), append(did, "route to "+to.Prefix.String())
	}
	return did, nil
}

// restoreForwarding repairs IP forwarding.
func (h *Host) restoreForwarding(vnl.Link) (did []string, err error) {
	restored, err := h.RestoreForwarding()
	if restored {
		did = append(did, "forwarding")
	}
	return did, err
}

// restoreSysctls resets the bridge's sysctls to those of a new bridge.
func (h *Host) restoreSysctls(vnl.Link) (did []string, err error) {
	for _, s := range runtime.BridgeTuning(h.cfg.Bridge) {
		key := strings.ReplaceAll(s.Key, "%", s.Link)
		if now, err := h.ns.Sysctl(key); err == nil && now != s.Value && h.ns.SetSysctl(key, s.Value) == nil {
			did = append(did, "sysctl "+key)
		}
	}
	return did, nil
}
