package netlink

import (
	"errors"
	"fmt"

	"weave.example/weave/runtime/netlink/netns"
)

// Withdraw is like Reset, but leaves the bridge and the containers' veths to another program.
func (h *Host) Withdraw() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	links, err := netns.Retry(h.ns.LinkList)
	if err != nil {
		return fmt.Errorf("list interfaces: %w", err)
	}
	h.resetFilters(links)
	h.RemoveFast()
	h.ResetRules()
	err = errors.Join(h.resetSegments(), h.ns.DeleteLink(h.uplink))
	if bridge, missing := h.ns.LinkByName(h.cfg.Bridge); missing == nil {
		err = errors.Join(err, h.setServiceRules(bridge, true))
	}
	return err
}
