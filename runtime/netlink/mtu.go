package netlink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/fastdp"
	"weave.example/weave/runtime/netlink/netns"
)

// MTU returns the MTU of the bridge, which is also the default for attachments.
func (h *Host) MTU() int { return int(h.mtu.Load()) }

// SetMTU sets the MTU of the bridge, the uplink, the kernel path and all segments. Existing attachments keep theirs until Resize.
func (h *Host) SetMTU(mtu int) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	was := int(h.mtu.Swap(int64(mtu)))
	grows := mtu > was
	tunnels := fastdp.DeviceNames(h.cfg.Bridge)
	var errs []error
	if grows { // WireGuard must never have a smaller MTU than the VXLAN on top of it needs
		errs = append(errs, h.ResizeWireGuard(mtu))
	}
	for _, name := range append([]string{h.cfg.Bridge, h.uplink}, tunnels[:]...) {
		link, err := h.ns.LinkByName(name)
		if netns.IsGone(err) {
			continue
		}
		if err == nil {
			err = h.ns.LinkSetMTU(link, mtu)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("set mtu %d of %s: %w", mtu, name, err))
		}
	}
	if !grows {
		errs = append(errs, h.ResizeWireGuard(mtu))
	}
	if runtime.RegainsIPv6(was, mtu) {
		errs = append(errs, h.regainIPv6(append(tunnels[:], h.uplink)))
	}
	for _, s := range h.segments {
		errs = append(errs, s.SetMTU(mtu))
	}
	return errors.Join(errs...)
}

// regainIPv6 restores the sysctls of the bridge and of these ports, and the exposed addresses with their routes.
func (h *Host) regainIPv6(ports []string) error {
	steps := runtime.BridgeTuning(h.cfg.Bridge)
	for _, name := range ports {
		if name != "" {
			steps = append(steps, runtime.PortTuning(name)...)
		}
	}
	_, _ = h.performAll(context.Background(), steps) // sysctls are optional
	if len(h.exposed) == 0 {
		return nil
	}
	_, err := h.exposeAddresses(h.exposed, nil)
	h.restoreSites()
	return err
}

// Resize sets the MTU of both ends of an attachment's veth. TCP in the container adapts at once. If IPv6 comes back, so do the
// attachment's IPv6 addresses.
func (h *Host) Resize(ctx context.Context, a runtime.Attachment, mtu int) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	inside, err := h.enter(a.Target)
	if err != nil {
		return fmt.Errorf("resize %s: %w", a.Target, err)
	}
	defer inside.Close()
	inside.mtu = mtu
	seen, err := h.observe(inside)
	if err != nil || !seen.Present {
		return err
	}
	if a.MTU != 0 {
		a.PortMTU = h.MTU()
	}
	a.Target.ID, a.MTU, a.Service, a.Segment = inside.ID, mtu, h.service.IsValid(), h.segment
	a.MulticastRoute, a.QueryRoute = seen.MulticastRoute, seen.QueryRoute
	if runtime.RegainsIPv6(seen.MTU, mtu) {
		a.Addresses = runtime.Add(seen.Addresses, slices.DeleteFunc(slices.Clone(a.Addresses), is4))
	} else {
		a.Addresses, a.Sites, a.Beside = seen.Addresses, seen.Sites, nil
	}
	if len(a.Addresses) == 0 {
		return nil
	}
	if _, err := h.perform(ctx, runtime.Plan(a, h.cfg.Bridge, seen), inside, tolerance(a)); err != nil {
		return fmt.Errorf("resize %s: %w", a.Target, err)
	}
	h.fitSuperFrames(inside, cmp.Or(seen.Interface, inside.inner), a.MTU)
	return nil
}
