package fastdp

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/encryption"
	"weave.example/weave/runtime/netlink/netns"
)

// anyMAC is the MAC address of entries in the flood list.
var anyMAC = net.HardwareAddr{0, 0, 0, 0, 0, 0}

// Flooded returns the addresses in the flood lists.
func (p *Path) Flooded() ([]netip.Addr, error) {
	var out []netip.Addr
	for i := range p.tunnels {
		some, err := p.flooded(Tunnel(i))
		if err != nil {
			return nil, err
		}
		out = append(out, some...)
	}
	return out, nil
}

func (p *Path) flooded(by Tunnel) (out []netip.Addr, err error) {
	list, err := p.d.entries(p.tunnels[by])
	for _, e := range list {
		if a, ok := netip.AddrFromSlice(e.IP); ok && slices.Equal(e.HardwareAddr, anyMAC) {
			out = append(out, a.Unmap())
		}
	}
	return out, err
}

// Allow replaces the addresses from which the kernel accepts VXLAN. WireGuard itself restricts the senders of tunnel addresses, so those
// only determine whether its VXLAN device is up.
func (p *Path) Allow(addrs []netip.Addr) error {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	if !p.d.rules.guarded { // the path has been removed, for example by a reset
		return nil
	}
	p.inside = slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool { return !encryption.IsTunnel(a) })
	p.d.rules.allowed = slices.DeleteFunc(slices.Clone(addrs), encryption.IsTunnel)
	if err := p.d.writeGuard(); err != nil {
		return err
	}
	return errors.Join(p.updateLinkState(), p.each((*Path).updateLinkState))
}

// SetFlood adds an address to the flood list of the default network, or removes it.
func (p *Path) SetFlood(to netip.Addr, on bool) error { return p.member(anyMAC, to, on) }

func (p *Path) member(mac net.HardwareAddr, to netip.Addr, on bool) error {
	t := p.of(to)
	if t == nil {
		return nil
	}
	e := t.entryOf(mac, to, unix.NUD_PERMANENT|unix.NUD_NOARP)
	if on {
		if err := p.d.ns.NeighAppend(e); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("add %s of %s on %s: %w", mac, to, t.name, err)
		}
		return nil
	}
	if err := p.d.ns.NeighDel(e); err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("remove %s of %s on %s: %w", mac, to, t.name, err)
	}
	return nil
}

func (t *tunnel) entryOf(mac net.HardwareAddr, to netip.Addr, state int) *vnl.Neigh {
	return &vnl.Neigh{
		LinkIndex: t.link.Attrs().Index, Family: unix.AF_BRIDGE, Flags: unix.NTF_SELF, State: state,
		IP: net.IP(to.AsSlice()), HardwareAddr: mac,
	}
}

// Learn records that a MAC address is behind a peer's address, as if a frame had come from it.
func (p *Path) Learn(mac [6]byte, to netip.Addr) error {
	t := p.of(to)
	if t == nil {
		return nil
	}
	if err := p.d.ns.NeighSet(t.entryOf(mac[:], to, unix.NUD_REACHABLE)); err != nil {
		return fmt.Errorf("learn %x on %s: %w", mac, t.name, err)
	}
	e := &vnl.Neigh{
		LinkIndex: t.link.Attrs().Index, Family: unix.AF_BRIDGE, Flags: unix.NTF_MASTER, State: unix.NUD_REACHABLE, HardwareAddr: mac[:],
	}
	if err := p.d.ns.NeighSet(e); err != nil {
		return fmt.Errorf("learn %x on %s of %s: %w", mac, t.name, p.d.bridge, err)
	}
	return nil
}

// Forget deletes the MAC addresses learned behind a peer's address in all segments, so that frames to them go to the uplink.
func (p *Path) Forget(to netip.Addr) error {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	return errors.Join(p.forget(to), p.each(func(s *Path) error { return s.forget(to) }))
}

func (p *Path) forget(to netip.Addr) error {
	t := p.of(to)
	list, err := p.d.entries(t)
	if err != nil {
		return err
	}
	var errs []error
	for _, e := range list {
		if a, ok := netip.AddrFromSlice(e.IP); !ok || a.Unmap() != to ||
			slices.Equal(e.HardwareAddr, anyMAC) || slices.Equal(e.HardwareAddr, HeartbeatMAC) {
			continue
		}
		inner := vnl.Neigh{LinkIndex: e.LinkIndex, Family: unix.AF_BRIDGE, Flags: unix.NTF_MASTER, HardwareAddr: e.HardwareAddr}
		for _, del := range []*vnl.Neigh{t.entryOf(e.HardwareAddr, to, 0), &inner} {
			if err := p.d.ns.NeighDel(del); err != nil && !errors.Is(err, unix.ENOENT) {
				errs = append(errs, fmt.Errorf("forget %s on %s: %w", e.HardwareAddr, t.name, err))
			}
		}
	}
	return errors.Join(errs...)
}

// entries returns the VXLAN device's own forwarding entries, without the bridge's.
func (d *Devices) entries(t *tunnel) ([]vnl.Neigh, error) {
	if t == nil {
		return nil, nil
	}
	list, err := netns.Retry(func() ([]vnl.Neigh, error) { return d.ns.NeighList(t.link.Attrs().Index, unix.AF_BRIDGE) })
	if err != nil {
		return nil, fmt.Errorf("list entries of %s: %w", t.name, err)
	}
	return slices.DeleteFunc(list, func(e vnl.Neigh) bool { return e.Flags&unix.NTF_SELF == 0 }), nil
}
