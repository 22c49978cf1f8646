package fastdp

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// A segment has its own VXLAN devices in its network namespace. They have their own VNI but share the host's UDP sockets, in the host's or
// in WireGuard's namespace. Allowed senders and encryption are therefore the same for all segments. Each has its own flood lists, see
// ShareIn.

// segmentVNI returns the VNI of a segment.
func segmentVNI(number uint16) int { return 0x577000 | int(number) }

// AddFastSegment gives a segment the same kernel path as the host, creating or adopting its devices. s must not be in use yet.
func (d *Devices) AddFastSegment(number uint16, s *Devices) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	s.mu, s.segment = d.mu, number
	if err := d.openShared(s); err != nil {
		s.path.close()
		return err
	}
	d.segments[number] = s
	return nil
}

// DropFastSegment closes the sockets of a segment's kernel path. Its devices stay.
func (d *Devices) DropFastSegment(number uint16) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s := d.segments[number]; s != nil {
		s.path.close()
		delete(d.segments, number)
	}
}

// openShared creates or adopts the devices of a segment. The caller holds d.mu.
func (d *Devices) openShared(s *Devices) error {
	p := d.path
	if p == nil || !d.rules.guarded { // there is no path, or a reset has removed it; an earlier daemon may have left devices
		for _, name := range DeviceNames(s.bridge) {
			if err := s.ns.DeleteLink(name); err != nil {
				return err
			}
		}
		return nil
	}
	s.startScope()
	s.rules.port = d.rules.port
	own := &Path{d: s, main: p}
	for i, t := range p.tunnels {
		name := DeviceNames(s.bridge)[i]
		if t == nil {
			if err := s.ns.DeleteLink(name); err != nil {
				return err
			}
			continue
		}
		spec, _ := d.vxlanOf(Tunnel(i), name, p.cfg)
		spec.vni = segmentVNI(s.segment)
		var err error
		if own.tunnels[i], err = s.openTunnel(spec); err != nil {
			own.close()
			return fmt.Errorf("open kernel path: %w", err)
		}
	}
	s.path = own
	return errors.Join(own.follow(), own.forgetDisallowed(), own.broadcast(!p.quiet), own.updateLinkState())
}

// follow makes a segment's flood lists match the calls of ShareIn. The caller holds the mutex.
func (p *Path) follow() error {
	flooded, err := p.Flooded()
	errs := []error{err}
	for _, a := range flooded {
		if p.main.shared[a] == nil && !p.main.adopted(a) {
			errs = append(errs, p.member(anyMAC, a, false))
		}
	}
	for a, in := range p.main.shared {
		if on := in(p.d.segment); on != slices.Contains(flooded, a) {
			errs = append(errs, p.member(anyMAC, a, on))
		}
	}
	return errors.Join(errs...)
}

// forgetDisallowed deletes the MAC addresses that a segment has learned behind addresses that are no longer allowed. Forget missed them
// while the segment was closed. The caller holds the mutex.
func (p *Path) forgetDisallowed() error {
	var errs []error
	done := p.allowed()
	for _, t := range p.tunnels {
		list, err := p.d.entries(t)
		errs = append(errs, err)
		for _, e := range list {
			if a, ok := netip.AddrFromSlice(e.IP); ok && !slices.Contains(done, a.Unmap()) {
				done = append(done, a.Unmap())
				errs = append(errs, p.forget(a.Unmap()))
			}
		}
	}
	return errors.Join(errs...)
}

// adopted reports whether the host floods to an address. After a restart such an entry stays in the segments until it is known which of
// them the peer has.
func (p *Path) adopted(a netip.Addr) bool {
	list, err := p.flooded(TunnelTo(a))
	return err == nil && slices.Contains(list, a)
}

// ShareIn puts an address into the flood lists of the segments that in accepts, and removes it from the others. in must always give the same
// answers. SetFlood changes the list of the default network.
func (p *Path) ShareIn(to netip.Addr, in func(segment uint16) bool) error {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	if p.shared == nil {
		p.shared = map[netip.Addr]func(uint16) bool{}
	}
	had := p.shared[to]
	p.shared[to] = in
	return p.each(func(s *Path) error {
		if on := in(s.d.segment); had == nil || had(s.d.segment) != on {
			return s.member(anyMAC, to, on)
		}
		return nil
	})
}

// Share adds an address to the flood lists of all segments, or removes it.
func (p *Path) Share(to netip.Addr, on bool) error {
	if on {
		return p.ShareIn(to, func(uint16) bool { return true })
	}
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	delete(p.shared, to)
	return p.each(func(s *Path) error { return s.member(anyMAC, to, false) })
}

// each calls do for the path of every segment. The caller holds the mutex.
func (p *Path) each(do func(s *Path) error) error {
	var errs []error
	for _, s := range p.d.segments {
		if s.path != nil {
			errs = append(errs, do(s.path))
		}
	}
	return errors.Join(errs...)
}

// LearnIn is Learn for a segment; 0 is the default network.
func (p *Path) LearnIn(segment uint16, mac [6]byte, to netip.Addr) error {
	if segment == 0 {
		return p.Learn(mac, to)
	}
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	if s := p.d.segments[segment]; s != nil && s.path != nil {
		return s.path.Learn(mac, to)
	}
	return nil // the segment has been closed
}

// allowed returns the addresses of the last Allow, including tunnel addresses.
func (p *Path) allowed() []netip.Addr {
	root := cmp.Or(p.main, p)
	return append(slices.Clone(root.d.rules.allowed), root.inside...)
}
