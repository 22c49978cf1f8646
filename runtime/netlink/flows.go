package netlink

import (
	"cmp"
	"errors"
	"slices"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/fastdp"
	"weave.example/weave/runtime/netlink/flowcache"
	"weave.example/weave/runtime/netlink/netns"
)

// flows is the state of a Host's flow cache. The first attachment that wants the cache loads it.
type flows struct {
	cache   *flowcache.Cache
	refused error  // why the kernel has not loaded it
	off     string // why it is switched off, or ""
	tunnels []int  // indexes of the kernel path's devices in the cache
}

// cacheFlows adds a container's port to the flow cache. A failure only costs speed.
func (h *Host) cacheFlows(port string, station runtime.MAC) {
	f := &h.flows
	if f.cache == nil && f.refused == nil {
		if f.cache, f.refused = flowcache.New(h.ns.NS); f.refused != nil {
			h.log.Info("all frames cross the bridge", "err", f.refused)
		}
	}
	if f.cache == nil || station.IsZero() {
		return
	}
	link, err := h.ns.LinkByName(port)
	if err == nil {
		err = f.cache.Add(link, station)
	}
	if err != nil && !netns.IsGone(err) {
		h.log.Info("a container's frames all cross the bridge", "err", err)
	}
	h.updateFlows()
}

// updateFlows adds the kernel path's devices to the flow cache, and switches the cache on unless something needs to see all frames.
func (h *Host) updateFlows() {
	f := &h.flows
	if f.cache == nil {
		return
	}
	var errs []error
	for _, name := range fastdp.DeviceNames(h.cfg.Bridge) {
		if link, err := h.ns.LinkByName(name); err == nil && !slices.Contains(f.tunnels, link.Attrs().Index) {
			f.tunnels = append(f.tunnels, link.Attrs().Index)
			errs = append(errs, f.cache.Add(link, runtime.MAC{}))
		}
	}
	if why := h.watcher(); why != f.off {
		h.log.Info("switching the flow cache", "on", why == "", "reason", cmp.Or(why, "nothing needs to see all frames"))
		f.off = why
	}
	if err := errors.Join(append(errs, f.cache.Switch(f.off == ""))...); err != nil {
		h.log.Info("cannot update the flow cache", "err", err)
	}
}

// watcher says what needs to see all frames on the bridge. It returns "" if nothing does.
func (h *Host) watcher() string {
	if h.TracksBridged() {
		return "iptables may track bridged packets, as on an exposed host"
	}
	if link, err := h.ns.LinkByName(h.cfg.Bridge); err == nil && link.Attrs().Promisc > 0 {
		return "a program captures packets on " + h.cfg.Bridge
	}
	return ""
}
