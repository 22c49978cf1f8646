package netlink

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/runtime/netlink/netns"
)

// SetVirtualServices replaces the virtual services that a namespace can reach.
func (h *Host) SetVirtualServices(t runtime.Target, services []runtime.VirtualService) error {
	s, err := h.enter(t)
	if err != nil {
		return err
	}
	defer s.Close()
	if err := firewall.SetVirtual(s.NS, services); err != nil {
		return fmt.Errorf("forward virtual addresses: %w", err)
	}
	// These flows would now go elsewhere and are safe to delete: those that began before there was a rule, and UDP to a former target.
	stale := func(f netns.Flow) bool {
		to, target := f.To.Addr(), f.Target.Addr()
		i := slices.IndexFunc(services, func(v runtime.VirtualService) bool { return v.Address == to })
		return i >= 0 && (target == to || f.UDP && !slices.Contains(services[i].Targets, target))
	}
	if err := errors.Join(s.DeleteFlows(unix.AF_INET, stale), s.releaseWaiting(services)); err != nil {
		h.log.Debug("cannot reset connections that began before their service was known; they will fail", "target", t.Text, "err", err)
	}
	return nil
}

// releaseWaiting flushes the packets that wait for the ARP reply of a virtual address, which never comes. TCP does not retransmit a segment
// that is still queued, and gives up when ARP fails. After the flush its retransmission takes the new rules.
func (s *namespace) releaseWaiting(services []runtime.VirtualService) error {
	list, err := s.NeighList(0, vnl.FAMILY_V4)
	if err != nil {
		return err
	}
	var errs []error
	for _, n := range list {
		at, _ := netip.AddrFromSlice(n.IP)
		if n.State&vnl.NUD_INCOMPLETE == 0 || !slices.ContainsFunc(services, func(v runtime.VirtualService) bool { return v.Address == at.Unmap() && len(v.Targets) > 0 }) {
			continue
		}
		link, err := s.LinkByIndex(n.LinkIndex)
		if err == nil {
			n.HardwareAddr, n.State = link.Attrs().HardwareAddr, vnl.NUD_STALE // the interface's own address: the bridge drops such frames
			err = s.NeighSet(&n)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
