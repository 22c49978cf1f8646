package netlink

import (
	"fmt"

	vnl "github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"

	"weave.example/weave/runtime/netlink/netns"
)

// AddStations makes a TAP a port of the bridge for stations that the daemon plays itself. Unlike the uplink it is not isolated, so the
// stations use the kernel path. Hairpin mode lets the policy see their frames to each other. It is idempotent.
func (h *Host) AddStations(tap string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	link, err := h.ns.LinkByName(tap)
	if err != nil {
		return fmt.Errorf("look for %s: %w", tap, err)
	}
	bridge, err := h.ns.LinkByName(h.cfg.Bridge)
	if err != nil {
		return fmt.Errorf("look for %s: %w", h.cfg.Bridge, err)
	}
	if link.Attrs().MasterIndex == bridge.Attrs().Index && netns.IsUp(link.Attrs()) {
		return nil
	}
	_ = h.ns.SetSysctl("net/ipv6/conf/"+tap+"/disable_ipv6", "1") // the kernel may lack IPv6
	if err := h.joinStations(link, bridge); err != nil {
		return fmt.Errorf("add %s to %s: %w", tap, h.cfg.Bridge, err)
	}
	return nil
}

func (h *Host) joinStations(link, bridge vnl.Link) error {
	if err := h.ns.LinkSetMaster(link, bridge); err != nil {
		return err
	}
	// The stations send no MLD reports, but must receive neighbour solicitations.
	router := netns.PortFlag{Attr: nl.IFLA_BRPORT_MULTICAST_ROUTER, Value: netns.RouterAlways}
	if err := h.ns.SetPort(link.Attrs().Index, netns.PortFlag{Attr: nl.IFLA_BRPORT_MODE, Value: 1}, router); err != nil {
		return err
	}
	return h.ns.LinkSetUp(link)
}
