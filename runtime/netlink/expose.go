package netlink

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	vnl "github.com/vishvananda/netlink"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// ErrConflict reports an address whose subnet the host already reaches by another interface.
var ErrConflict = errors.New("this host is in that subnet already")

// Expose adds addresses to the bridge and writes the rules for them. It removes the addresses in had that are no longer wanted. Addresses
// that other programs added stay. It is idempotent. The warnings describe problems that did not make it fail.
func (h *Host) Expose(exposed []runtime.Exposure, had []netip.Prefix) ([]string, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.EnableRules()
	warnings, err := h.exposeAddresses(exposed, had)
	if err != nil {
		return nil, fmt.Errorf("expose: %w", err)
	}
	h.exposed = slices.Clone(exposed)
	more, err := h.SetExposed(exposed)
	h.updateFlows()
	if err != nil {
		return nil, fmt.Errorf("expose: %w", err)
	}
	h.restoreSites()
	return append(warnings, more...), nil
}

// prefixesOf returns all exposed addresses, and those to deprecate.
func prefixesOf(exposed []runtime.Exposure) (all, last []netip.Prefix) {
	var beside []netip.Prefix
	for _, e := range exposed {
		all = append(all, e.Prefix)
		if e.Beside {
			beside = append(beside, e.Prefix)
		}
	}
	return all, runtime.ToDeprecate(all, beside)
}

func (h *Host) exposeAddresses(exposed []runtime.Exposure, had []netip.Prefix) ([]string, error) {
	want, last := prefixesOf(exposed)
	link, err := h.ns.LinkByName(h.cfg.Bridge)
	if err != nil {
		return nil, err
	}
	there, err := h.ns.addresses(link)
	if err != nil {
		return nil, err
	}
	fresh := runtime.Remove(want, there)
	if err := h.refuseConflicts(fresh); err != nil {
		return nil, err
	}
	if len(fresh) > 0 && len(fresh) == len(want) { // after a boot, the first address would bring a route without any rules
		if _, err := h.SetExposed(h.exposed); err != nil {
			return nil, err
		}
	}
	h.tuneExposed(want)
	for _, p := range runtime.Remove(had, want) {
		if err := h.ns.address(runtime.Step{Op: runtime.RemoveAddress, Prefix: p}, link); err != nil {
			return nil, fmt.Errorf("remove address %s: %w", p, err)
		}
	}
	var warnings []string
	var unexposed error
	for i, p := range want {
		// Existing addresses are added again: without promote_secondaries, removing a subnet's first address has removed its others.
		step := runtime.Step{Op: runtime.AddAddress, Prefix: p}
		if slices.Contains(last, p) {
			step.Value = runtime.Deprecated
		}
		err := h.ns.address(step, link)
		if lacksIPv6(link.Attrs().MTU, p.Addr(), err) {
			warnings = append(warnings, fmt.Sprintf("address %s was not exposed: the host has no IPv6 on %s (%v)", p, h.cfg.Bridge, err))
			if !exposed[i].Beside {
				unexposed = errors.Join(unexposed, fmt.Errorf("%s: %w", p, err))
			}
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("add address %s: %w", p, err)
		}
		if err := h.ns.Send(link.Attrs().Index, runtime.Announcement(macOf(link), p.Addr())); err != nil {
			h.log.Debug("cannot announce an address", "address", p, "err", err)
		}
	}
	h.noteUnexposed(unexposed)
	return append(warnings, h.overlaps(fresh)...), nil
}

// noteUnexposed records why the bridge lacks IPv6 addresses that the user has asked for, or nil. Restore tries again.
func (h *Host) noteUnexposed(err error) {
	failure.Note(h.log, err, "this host lacks an exposed address, because its bridge has no IPv6; turn that on, or hide the address")
}

func (h *Host) isBridge(device string) bool {
	link, err := h.ns.LinkByName(device)
	return err == nil && link.Type() == "bridge"
}

// refuseConflicts returns ErrConflict if a new address conflicts with one of the host's other interfaces.
func (h *Host) refuseConflicts(fresh []netip.Prefix) error {
	list, err := netns.Retry(func() ([]vnl.Addr, error) { return h.ns.AddrList(nil, vnl.FAMILY_ALL) })
	if err != nil {
		return fmt.Errorf("list the host's addresses: %w", err)
	}
	var host []runtime.HostAddress
	for _, a := range list {
		p, ok := netns.Prefix(a.IPNet)
		if !ok || p.Addr().IsLinkLocalUnicast() {
			continue
		}
		link, err := h.ns.LinkByIndex(a.LinkIndex)
		if err != nil {
			continue // the interface has just been removed
		}
		host = append(host, runtime.HostAddress{Prefix: p, Device: link.Attrs().Name})
	}
	for _, p := range fresh {
		a, found := runtime.Conflict(p, h.cfg.Bridge, host)
		if found && strings.HasPrefix(a.Device, "weave") && h.isBridge(a.Device) {
			return fmt.Errorf("%w: %s, by %s of %s, which belongs to another weave on this host. If both networks need the same addresses, run one of the two as an ordinary "+
				"user or in a network namespace of its own, and join them by 'weave service export' here and 'import' there", ErrConflict, a.Prefix.Masked(), a.Prefix.Addr(), a.Device)
		}
		if found {
			return fmt.Errorf("%w: %s, by %s of %s; its routes there would break: choose an address outside %s",
				ErrConflict, a.Prefix.Masked(), a.Prefix.Addr(), a.Device, p)
		}
	}
	return nil
}

// tuneExposed sets the bridge's sysctls for exposed addresses.
func (h *Host) tuneExposed(want []netip.Prefix) {
	keys := [][2]string{{"net/ipv4/conf/%/promote_secondaries", "1"}}
	if slices.ContainsFunc(want, func(p netip.Prefix) bool { return p.Addr().Is6() }) {
		keys = append(keys, [2]string{"net/ipv6/conf/%/disable_ipv6", "0"}, [2]string{"net/ipv6/conf/%/use_oif_addrs_only", "1"})
	}
	for _, k := range keys {
		if err := h.ns.SetSysctl(strings.ReplaceAll(k[0], "%", h.cfg.Bridge), k[1]); err != nil {
			h.log.Debug("cannot set a sysctl", "key", k[0], "err", err)
		}
	}
}

// Exposed returns the bridge's MAC address and its addresses without the service addresses. It reports false if there is no bridge.
func (h *Host) Exposed() (runtime.MAC, []netip.Prefix, bool) {
	mac, addresses, there, err := h.Bridge()
	if err != nil || !there {
		return mac, nil, false
	}
	return mac, slices.DeleteFunc(addresses, func(p netip.Prefix) bool { return p.Addr().IsLinkLocalUnicast() }), true
}
