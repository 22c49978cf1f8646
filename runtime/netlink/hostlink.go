package netlink

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	vnl "github.com/vishvananda/netlink"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// hostLinkTuning keeps the host from answering in a segment for its other addresses, such as the name server's, and containers from
// changing its routes.
var hostLinkTuning = [][2]string{
	{"net/ipv4/conf/%/arp_ignore", "1"},
	{"net/ipv4/conf/%/arp_announce", "2"},
	{"net/ipv4/conf/%/accept_redirects", "0"},
	{"net/ipv6/conf/%/accept_ra", "0"},
	{"net/ipv6/conf/%/accept_redirects", "0"},
}

// EnsureHostLink creates or repairs the host's interface in an open segment. PassHostLinks must have been given the link before.
func (h *Host) EnsureHostLink(l runtime.HostLink) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.ensureHostLink(l); err != nil {
		return fmt.Errorf("set up %s: %w", l.Name(h.cfg.Bridge), err)
	}
	return nil
}

func (h *Host) ensureHostLink(l runtime.HostLink) error {
	name, s := l.Name(h.cfg.Bridge), h.segments[l.Segment]
	if s == nil {
		return errors.New("its segment is not open")
	}
	link, err := h.ns.LinkByName(name)
	if netns.IsGone(err) || err == nil && !s.ns.HasLink(runtime.HostPort) {
		link, err = h.createHostLink(s, l)
	}
	if err != nil {
		return err
	}
	if err := s.plugHostPort(); err != nil {
		return err
	}
	if was := link.Attrs().MTU; was != h.MTU() {
		if err = h.ns.LinkSetMTU(link, h.MTU()); runtime.RegainsIPv6(was, h.MTU()) {
			h.tuneHostLink(l)
		}
	}
	if err == nil && !netns.IsUp(link.Attrs()) {
		err = h.ns.LinkSetUp(link)
	}
	if err != nil {
		return err
	}
	return h.addressHostLink(link, l.Addresses)
}

func (h *Host) createHostLink(s *Host, l runtime.HostLink) (vnl.Link, error) {
	name := l.Name(h.cfg.Bridge)
	if err := errors.Join(h.ns.DeleteLink(name), s.ns.DeleteLink(runtime.HostPort)); err != nil {
		return nil, err
	}
	if err := h.refuseConflicts(l.Addresses); err != nil {
		return nil, err
	}
	if err := s.createVeth(runtime.Step{Link: runtime.HostPort, Peer: name, MAC: l.MAC, MTU: h.MTU()}, h.ns); err != nil {
		return nil, err
	}
	h.tuneHostLink(l)
	return h.ns.LinkByName(name)
}

func (h *Host) tuneHostLink(l runtime.HostLink) {
	tuning := slices.Clip(hostLinkTuning)
	if !slices.ContainsFunc(l.Addresses, func(p netip.Prefix) bool { return p.Addr().Is6() }) {
		tuning = append(tuning, [2]string{"net/ipv6/conf/%/disable_ipv6", "1"})
	}
	for _, k := range tuning {
		if err := h.ns.SetSysctl(strings.ReplaceAll(k[0], "%", l.Name(h.cfg.Bridge)), k[1]); err != nil {
			h.log.Debug("cannot set a sysctl", "key", k[0], "err", err)
		}
	}
}

// plugHostPort makes the far end of a host link a port of the segment's bridge.
func (h *Host) plugHostPort() error {
	port, err := h.ns.LinkByName(runtime.HostPort)
	if err != nil {
		return err
	}
	if port.Attrs().MTU != h.MTU() {
		err = h.ns.LinkSetMTU(port, h.MTU())
	}
	if err != nil || port.Attrs().MasterIndex != 0 && netns.IsUp(port.Attrs()) {
		return err
	}
	bridge, err := h.ns.LinkByName(h.cfg.Bridge)
	if err != nil {
		return err
	}
	return h.joinStations(port, bridge)
}

// addressHostLink gives a host link exactly these global addresses. IPv6 addresses are left out if the host has no IPv6.
func (h *Host) addressHostLink(link vnl.Link, want []netip.Prefix) error {
	there, err := h.ns.addresses(link)
	if err != nil {
		return err
	}
	for _, p := range runtime.Remove(there, want) {
		if p.Addr().IsLinkLocalUnicast() {
			continue
		}
		if err := h.ns.address(runtime.Step{Op: runtime.RemoveAddress, Prefix: p}, link); err != nil {
			return fmt.Errorf("remove address %s: %w", p, err)
		}
	}
	for _, p := range runtime.Remove(want, there) {
		switch err := h.ns.address(runtime.Step{Op: runtime.AddAddress, Prefix: p}, link); {
		case err == nil:
			_ = h.ns.Send(link.Attrs().Index, runtime.Announcement(macOf(link), p.Addr())) // ARP repairs a loss
		case !lacksIPv6(h.MTU(), p.Addr(), err):
			return fmt.Errorf("add address %s: %w", p, err)
		}
	}
	return nil
}

// RemoveHostLink removes the host's interface in a segment. A missing one is not an error.
func (h *Host) RemoveHostLink(segment uint16) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ns.DeleteLink(runtime.HostLink{Segment: segment}.Name(h.cfg.Bridge))
}
