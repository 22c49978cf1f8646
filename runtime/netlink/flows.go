package netlink

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	mnl "github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/fastdp"
	"weave.example/weave/runtime/netlink/flowcache"
	"weave.example/weave/runtime/netlink/netns"
)

// flows is the state of a Host's flow cache. The first attachment that wants the cache loads it.
type flows struct {
	adding sync.Mutex // serializes cacheFlows, whose callers may share Host.mu

	cache   *flowcache.Cache
	refused error     // why the kernel has not loaded it
	changes *mnl.Conn // notifications for watchFlows
	off     string    // why it is switched off, or ""
	tunnels []int     // indexes of the kernel path's devices in the cache

	// What is left for the end of ContinuePolicy:
	switched atomic.Bool // a policy has begun or ended
	leased   atomic.Bool // the caches may repeat verdicts that the policy does not give
}

func (f *flows) close() {
	if f.cache != nil {
		f.cache.Close()
		_ = f.changes.Close()
		f.cache = nil
	}
}

// loadFlows loads the flow cache, and starts the goroutine that watches its ports until Close.
func (h *Host) loadFlows() (err error) {
	f := &h.flows
	bridge, err := h.ns.LinkByName(h.cfg.Bridge)
	if err != nil {
		return err
	}
	if f.changes, err = h.ns.Dial(unix.NETLINK_ROUTE, &mnl.Config{Groups: unix.RTMGRP_LINK | unix.RTMGRP_TC}); err != nil {
		return err
	}
	if f.cache, err = flowcache.New(h.ns.NS); err != nil {
		return errors.Join(err, f.changes.Close())
	}
	go h.watchFlows(f.changes, bridge.Attrs().Index)
	return nil
}

// watchFlows calls updateFlows when a qdisc, a tc filter or the bridge changes, until changes is closed.
func (h *Host) watchFlows(changes *mnl.Conn, bridge int) {
	relevant := func(m mnl.Message) bool {
		isLink := m.Header.Type == unix.RTM_NEWLINK || m.Header.Type == unix.RTM_DELLINK
		return !isLink || len(m.Data) >= unix.SizeofIfInfomsg && int(binary.NativeEndian.Uint32(m.Data[4:])) == bridge
	}
	for {
		messages, err := changes.Receive()
		lost := errors.Is(err, unix.ENOBUFS)
		if err != nil && !lost {
			return
		}
		if lost || slices.ContainsFunc(messages, relevant) {
			h.mu.Lock()
			h.updateFlows()
			h.mu.Unlock()
		}
	}
}

// cacheFlows adds a container's port to the flow cache. A failure only costs speed.
func (h *Host) cacheFlows(port string, station runtime.MAC) {
	f := &h.flows
	f.adding.Lock()
	defer f.adding.Unlock()
	if f.cache == nil && f.refused == nil {
		if f.refused = h.loadFlows(); f.refused != nil {
			h.log.Info("cannot load the flow cache; all frames cross the bridge", "err", f.refused)
		}
		defer h.updateFlows()
	}
	if f.cache == nil || station.IsZero() {
		return
	}
	link, err := h.ns.LinkByName(port)
	if err == nil {
		err = f.cache.Add(link, station)
	}
	if err != nil && !netns.IsGone(err) {
		h.log.Info("cannot add a container to the flow cache; all its frames cross the bridge", "err", err)
	}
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
	why := h.onlooker()
	if err := f.cache.Meter(h.observation.observer != nil); err != nil {
		why = err.Error()
	}
	f.cache.SetGrain(h.grain())
	if why != f.off {
		h.log.Info("switching the flow cache", "on", why == "", "reason", cmp.Or(why, "nothing needs to see all frames"))
		f.off = why
	}
	if err := errors.Join(append(errs, f.cache.Switch(f.off == ""))...); err != nil {
		h.log.Info("cannot update the flow cache", "err", err)
	}
}

// onlooker says what needs to see all frames on the bridge. It returns "" if nothing does.
func (h *Host) onlooker() string {
	captures := ""
	if link, err := h.ns.LinkByName(h.cfg.Bridge); err == nil && link.Attrs().Promisc > 0 {
		captures = "a program captures packets on " + h.cfg.Bridge
	}
	off := func() { _ = h.flows.cache.Switch(false) } // updateFlows reports a failure
	return cmp.Or(h.Untrack(off), h.Onlooker(), h.flows.cache.Onlooker(), captures)
}

// grain returns which frames the bridge's rules tell apart.
func (h *Host) grain() flowcache.Grain {
	switch {
	case h.HasPolicy():
		return flowcache.Connections
	case h.ReadsPorts():
		return flowcache.Ports
	}
	return flowcache.Addresses
}

// SetPolicy calls Firewall.SetPolicy, and adapts the flow cache when a policy begins or ends. The policy is in force once ContinuePolicy is
// done. Without segments, it is in force when SetPolicy returns.
func (h *Host) SetPolicy(p *runtime.Policy) error {
	had := h.HasPolicy()
	err := h.Firewall.SetPolicy(p)
	if had != h.HasPolicy() {
		h.mu.Lock()
		h.updateFlows()
		h.mu.Unlock()
		h.flows.switched.Store(true)
	}
	h.flows.leased.Store(p != nil)
	_, _ = h.ContinuePolicy(time.Time{}) // it writes nothing
	return err
}

// ContinuePolicy calls Firewall.ContinuePolicy. It is done when no flow cache repeats a verdict of the policy before.
func (h *Host) ContinuePolicy(deadline time.Time) (done bool, err error) {
	done, err = h.Firewall.ContinuePolicy(deadline)
	if done && h.flows.switched.Swap(false) {
		h.CheckSegmentFlows()
	}
	if done && h.flows.leased.Swap(false) {
		time.Sleep(flowcache.Lease)
	}
	return done, err
}

// CheckSegmentFlows switches the flow cache of each segment as its rules and programs require, whose changes nobody watches.
func (h *Host) CheckSegmentFlows() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.segments {
		s.mu.Lock()
		s.updateFlows()
		s.mu.Unlock()
	}
}
