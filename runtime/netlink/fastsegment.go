package netlink

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// The kernel path of a segment is VXLAN devices of its own in its network namespace, beside the TAP, as the host has them for the common
// Ethernet. They have another number and share all the rest: the sockets are in the host's namespace, or in that of WireGuard, at the
// same ports, so that who may send, and what encrypts it, is decided once. Who is on the path is the host's Fast to say; only peers that
// know segments are flooded to.

// segmentVNI is the number of a segment's devices.
func segmentVNI(number uint16) int { return 0x577000 | int(number) }

// openShared makes the devices of a segment, or adopts what an earlier daemon left. h.mu is held.
func (h *Host) openShared(s *Host) error {
	f := h.tunnels
	if f == nil { // an earlier daemon may have had them
		for _, name := range tunnelNames(s.cfg.Bridge) {
			if err := s.delete(name); err != nil {
				return err
			}
		}
		return nil
	}
	s.startScope()
	s.fast.port = h.fast.port
	own := &Fast{h: s, main: f}
	for i, t := range f.tunnels {
		name := tunnelNames(s.cfg.Bridge)[i]
		if t == nil {
			if err := s.delete(name); err != nil {
				return err
			}
			continue
		}
		spec, _ := h.vxlanOf(Tunnel(i), name, f.cfg)
		spec.vni = segmentVNI(s.segment)
		var err error
		if own.tunnels[i], err = s.openTunnel(spec); err != nil {
			own.close()
			return fmt.Errorf("open kernel path: %w", err)
		}
	}
	s.tunnels = own
	return errors.Join(own.follow(), own.forgetStrangers(), own.broadcast(!f.quiet), own.power())
}

// follow has a segment's devices flood to whom its host says. h.mu is held.
func (f *Fast) follow() error {
	flooded, err := f.Flooded()
	errs := []error{err}
	for _, a := range flooded {
		if !slices.Contains(f.main.shared, a) && !f.main.adopted(a) {
			errs = append(errs, f.member(anyMAC, a, false))
		}
	}
	for _, a := range f.main.shared {
		errs = append(errs, f.member(anyMAC, a, true))
	}
	return errors.Join(errs...)
}

// forgetStrangers drops the MACs that a segment has learnt behind addresses that are off the path: Forget has missed it while it was closed.
// h.mu is held.
func (f *Fast) forgetStrangers() error {
	var errs []error
	done := f.sends()
	for _, t := range f.tunnels {
		list, err := f.h.entries(t)
		errs = append(errs, err)
		for _, e := range list {
			if a, ok := netip.AddrFromSlice(e.IP); ok && !slices.Contains(done, a.Unmap()) {
				done = append(done, a.Unmap())
				errs = append(errs, f.forget(a.Unmap()))
			}
		}
	}
	return errors.Join(errs...)
}

// adopted tells that the host floods to an address since before this daemon: whether the peer there knows segments turns out by and by.
func (f *Fast) adopted(a netip.Addr) bool {
	list, err := f.flooded(TunnelTo(a))
	return err == nil && slices.Contains(list, a)
}

// Share has the kernel flood frames of segments to an address, or not any more. SetFlood is about the common Ethernet only.
func (f *Fast) Share(to netip.Addr, on bool) error {
	f.h.mu.Lock()
	defer f.h.mu.Unlock()
	f.shared = slices.DeleteFunc(f.shared, func(a netip.Addr) bool { return a == to })
	if on {
		f.shared = append(f.shared, to)
	}
	return f.each(func(s *Fast) error { return s.member(anyMAC, to, on) })
}

// each does something for all segments. h.mu is held.
func (f *Fast) each(do func(s *Fast) error) error {
	var errs []error
	for _, s := range f.h.open() {
		if s.tunnels != nil {
			errs = append(errs, do(s.tunnels))
		}
	}
	return errors.Join(errs...)
}

// LearnIn is Learn for a segment; 0 is the common Ethernet.
func (f *Fast) LearnIn(segment uint16, mac [6]byte, to netip.Addr) error {
	if segment == 0 {
		return f.Learn(mac, to)
	}
	f.h.mu.Lock()
	defer f.h.mu.Unlock()
	if s := f.h.segments[segment]; s != nil && s.tunnels != nil {
		return s.tunnels.Learn(mac, to)
	}
	return nil // nothing is in it any more
}

// Path is the kernel path of a segment; nil: it has none.
func (h *Host) Path() *Fast { return h.tunnels }

// sends lists from where VXLAN may come, and to which tunnel addresses it may go.
func (f *Fast) sends() []netip.Addr {
	root := f
	if f.main != nil {
		root = f.main
	}
	return append(slices.Clone(root.h.fast.allowed), root.inside...)
}
