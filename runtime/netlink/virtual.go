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
)

// LeadVirtual has a namespace reach these services, and no others.
func (h *Host) LeadVirtual(t runtime.Target, services []runtime.VirtualService) error {
	s, err := h.enter(t)
	if err != nil {
		return err
	}
	defer s.Close()
	if err := firewall.SetVirtual(s.NS, services); err != nil {
		return fmt.Errorf("lead virtual addresses: %w", err)
	}
	if err := s.Do(func() error {
		_, err := vnl.ConntrackDeleteFilters(vnl.ConntrackTable, unix.AF_INET, misled(services))
		return errors.Join(err, s.letGo(services))
	}); err != nil {
		h.log.Debug("connections that began before their service was known will fail", "target", t.Text, "err", err)
	}
	return nil
}

// letGo sends packets away that wait for the hardware address of a virtual address, which nobody has. TCP repeats none that still waits, and gives
// up when nobody answers; what it repeats now is led.
func (s *space) letGo(services []runtime.VirtualService) error {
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
			n.HardwareAddr, n.State = link.Attrs().HardwareAddr, vnl.NUD_STALE // its own: the bridge sends it nowhere
			err = s.NeighSet(&n)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// misled are the connections that the rules would lead elsewhere, and which lose nothing by it: those to an address where nobody is, which began
// before there was a rule, and datagrams to a target that is none any more. The kernel decides again about their next packet.
type misled []runtime.VirtualService

// MatchConntrackFlow implements vnl.CustomConntrackFilter.
func (m misled) MatchConntrackFlow(flow *vnl.ConntrackFlow) bool {
	to, _ := netip.AddrFromSlice(flow.Forward.DstIP)
	who, _ := netip.AddrFromSlice(flow.Reverse.SrcIP)
	to, who = to.Unmap(), who.Unmap()
	for _, v := range m {
		if v.Address == to {
			return who == to || flow.Forward.Protocol == unix.IPPROTO_UDP && !slices.Contains(v.Targets, who)
		}
	}
	return false
}
