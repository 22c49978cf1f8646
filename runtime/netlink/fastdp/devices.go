package fastdp

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"

	vnl "github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/encryption/wireguard"
	"weave.example/weave/runtime/encryption/xfrm"
	"weave.example/weave/runtime/netlink/netns"
)

// Devices manages the kernel path's devices and rules in one network namespace, whether or not a Path is open on them. Its methods are
// safe for concurrent use.
type Devices struct {
	*xfrm.Kernel
	ns       *netns.NS
	bridge   string
	tunnelNS string     // where the WireGuard namespace is mounted
	mtu      func() int // the network's
	log      *slog.Logger

	mu        *sync.Mutex // guards the fields below; a host shares it with its segments
	segment   uint16      // 0 for the host
	rules     ruleState
	senders   senderLock
	meters    int               // callers of Meter that have not stopped
	path      *Path             // nil while none is open
	wireguard *wireguard.Device // nil while none has been opened
	segments  map[uint16]*Devices
}

// New returns the Devices of a bridge. It changes nothing. tunnelNS is the mount point for the WireGuard namespace, or "".
func New(ns *netns.NS, bridge, tunnelNS string, mtu func() int, log *slog.Logger) *Devices {
	return &Devices{
		Kernel: xfrm.New(ns, bridge, log), ns: ns, bridge: bridge, tunnelNS: tunnelNS, mtu: mtu, log: log,
		mu: new(sync.Mutex), segments: map[uint16]*Devices{},
	}
}

// Path returns the open kernel path, or nil.
func (d *Devices) Path() *Path {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.path
}

// HasFast reports whether the kernel path has been opened and not removed since.
func (d *Devices) HasFast() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rules.port != 0
}

// OpenFast creates the VXLAN devices, or adopts those of an earlier daemon with their entries. No new sender is accepted until Allow. It
// omits the devices for IPv6 and WireGuard if the kernel refuses them, see Reaches.
func (d *Devices) OpenFast(cfg Config) (*Path, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := &Path{d: d, cfg: cfg, buf: make([]byte, runtime.MaxFrame)}
	d.rules.port = cfg.Port
	if err := d.startGuard(); err != nil {
		return nil, fmt.Errorf("open kernel path: %w", err)
	}
	d.startScope()
	if d.wireguard = cmp.Or(cfg.WireGuard, d.wireguard); cfg.WireGuard == nil { // an earlier daemon may have left a device
		if err := d.removeWireGuard(); err != nil {
			return nil, fmt.Errorf("open kernel path: %w", err)
		}
	}
	for i, name := range DeviceNames(d.bridge) {
		spec, wanted := d.vxlanOf(Tunnel(i), name, cfg)
		if !wanted {
			continue
		}
		t, err := d.openTunnel(spec)
		if err != nil && spec.v6 && p.tunnels[0] != nil && !errors.Is(err, ErrPortTaken) {
			d.log.Debug("no VXLAN over IPv6", "err", err)
			continue
		}
		if err != nil && Tunnel(i) == TunnelWireGuard {
			d.log.Warn("cannot create the VXLAN device over WireGuard; the kernel path does not use WireGuard", "err", err)
			if err = d.removeWireGuard(); err == nil {
				continue
			}
		}
		if err != nil {
			p.close()
			d.removeFast()
			return nil, fmt.Errorf("open kernel path: %w", err)
		}
		p.tunnels[i] = t
	}
	var err error
	if p.inside, err = p.flooded(TunnelWireGuard); err == nil { // otherwise the device would go down and lose its entries
		err = errors.Join(p.updateLinkState(), p.openAnswers())
	}
	if err != nil {
		p.close()
		return nil, fmt.Errorf("open kernel path: %w", err)
	}
	d.path = p
	return p, nil
}

// openTunnel creates or adopts one device and opens the sockets on it.
func (d *Devices) openTunnel(spec vxlanSpec) (*tunnel, error) {
	link, err := d.adoptTunnel(spec)
	if err != nil {
		return nil, err
	}
	t := &tunnel{name: spec.name, link: link, mac: spec.mac, targets: map[netip.Addr]bool{}}
	if err := d.wireTunnel(t); err != nil {
		return nil, err
	}
	if err := d.ns.Do(func() (err error) {
		if t.heartbeats, err = packetSocket(link.Attrs().Index, HeartbeatType, false); err != nil {
			return err
		}
		if t.raw, err = t.heartbeats.SyscallConn(); err != nil {
			return err
		}
		t.entry, err = packetSocket(link.Attrs().Index, 0, true)
		return err
	}); err != nil {
		t.close()
		return nil, fmt.Errorf("packet socket on %s: %w", spec.name, err)
	}
	return t, nil
}

// adoptTunnel returns the existing device if it matches spec, and otherwise creates it.
func (d *Devices) adoptTunnel(spec vxlanSpec) (vnl.Link, error) {
	old, err := d.ns.LinkByName(spec.name)
	if err == nil {
		v, ok := old.(*vnl.Vxlan)
		if ok && v.VxlanId == spec.vni && v.Port == spec.port && v.Learning && sameLocal(v.SrcAddr, spec.local) && v.TOS == uncachedTOS {
			return old, nil
		}
		if err := d.ns.DeleteLink(spec.name); err != nil {
			return nil, fmt.Errorf("remove %s: %w", spec.name, err)
		}
	} else if !netns.IsGone(err) {
		return nil, fmt.Errorf("look for %s: %w", spec.name, err)
	}
	made := spec
	if d.segment != 0 { // older kernels such as 6.1 need the name to be free in the socket's namespace too
		made.name += "n"
		if err := d.ns.DeleteLink(made.name); err != nil {
			return nil, fmt.Errorf("remove %s: %w", made.name, err)
		}
	}
	if err := spec.sockets.Do(func() error { return made.create(d.mtu(), d.ns) }); err != nil {
		if errors.Is(err, unix.EOPNOTSUPP) {
			err = fmt.Errorf("the kernel has no VXLAN (%w)", err)
		}
		return nil, fmt.Errorf("create %s: %w", spec.name, err)
	}
	link, err := d.ns.LinkByName(made.name)
	if err != nil || made.name == spec.name {
		return link, err
	}
	if err := d.ns.LinkSetName(link, spec.name); err != nil {
		return nil, fmt.Errorf("rename %s: %w", made.name, err)
	}
	return d.ns.LinkByName(spec.name)
}

// CachesRoutes reports whether a bridge has a VXLAN device without uncachedTOS, which Devices never creates.
func CachesRoutes(ns *netns.NS, bridge string) bool {
	link, _ := ns.LinkByName(DeviceNames(bridge)[TunnelIPv4]) // there may be none
	v, ok := link.(*vnl.Vxlan)
	return ok && v.TOS != uncachedTOS
}

func sameLocal(seen net.IP, want netip.Addr) bool {
	a, ok := netip.AddrFromSlice(seen)
	if !ok || a.IsUnspecified() {
		return !want.IsValid()
	}
	return a.Unmap() == want
}

// wireTunnel makes a device a port of the bridge. It sets the device up last, so that nothing is forwarded before the port is isolated.
func (d *Devices) wireTunnel(t *tunnel) error {
	bridge, err := d.ns.LinkByName(d.bridge)
	if err != nil {
		return fmt.Errorf("look for the bridge of %s: %w", t.name, err)
	}
	index := t.link.Attrs().Index
	if !slices.Equal(t.link.Attrs().HardwareAddr, t.mac[:]) {
		if err := d.ns.LinkSetHardwareAddr(t.link, t.mac[:]); err != nil {
			return fmt.Errorf("set the MAC address of %s: %w", t.name, err)
		}
	}
	if t.link.Attrs().MTU != d.mtu() {
		if err := d.ns.LinkSetMTU(t.link, d.mtu()); err != nil {
			return fmt.Errorf("set the MTU of %s: %w", t.name, err)
		}
	}
	// A port must not send packets of its own. This follows the MTU, because an interface has no such setting below 1280.
	_ = d.ns.SetSysctl("net/ipv6/conf/"+t.name+"/disable_ipv6", "1")
	if t.link.Attrs().MasterIndex != bridge.Attrs().Index {
		if err := errors.Join(d.ns.LinkSetDown(t.link), d.ns.LinkSetMaster(t.link, bridge)); err != nil {
			return fmt.Errorf("join %s to %s: %w", t.name, d.bridge, err)
		}
	}
	if err := d.ns.SetPort(index, tunnelPort...); err != nil {
		return fmt.Errorf("set up port %s: %w", t.name, err)
	}
	err = d.ns.LinkSetUp(t.link)
	if errors.Is(err, unix.EADDRINUSE) {
		return fmt.Errorf("%w: %d (%w)", ErrPortTaken, d.rules.port, err)
	}
	if err != nil {
		return fmt.Errorf("set %s up: %w", t.name, err)
	}
	return nil
}

// RestoreFast repairs the VXLAN devices after another program has changed them, and lists what it repaired. It returns ErrTorn if a
// device has been removed.
func (d *Devices) RestoreFast(bridge vnl.Link) (did []string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.path
	if p == nil {
		return nil, nil
	}
	for i, t := range p.tunnels {
		if t == nil {
			continue
		}
		now, err := d.ns.LinkByName(t.name)
		if netns.IsGone(err) || err == nil && now.Attrs().Index != t.link.Attrs().Index {
			return did, fmt.Errorf("%w: %s", netns.ErrTorn, t.name)
		}
		if err != nil {
			return did, fmt.Errorf("look for %s: %w", t.name, err)
		}
		flags, err := d.ns.PortFlags(now)
		if err != nil {
			return did, fmt.Errorf("read the port flags of %s: %w", t.name, err)
		}
		a := now.Attrs()
		right := a.MasterIndex == bridge.Attrs().Index && a.MTU == d.mtu() && slices.Equal(a.HardwareAddr, t.mac[:]) &&
			netns.IsUp(a) == p.needed(Tunnel(i))
		for _, flag := range slices.Concat(tunnelPort, broadcastPort(!p.quiet)) {
			right = right && (flag.Attr == nl.IFLA_BRPORT_MULTICAST_ROUTER || !flags.Has(a.Index, flag.Attr, 1-flag.Value))
		}
		if right {
			continue
		}
		if err = d.wireTunnel(&tunnel{name: t.name, link: now, mac: t.mac}); err == nil {
			err = d.ns.SetPort(a.Index, broadcastPort(!p.quiet)...)
		}
		if err = errors.Join(err, p.updateLinkState()); err != nil {
			return did, err
		}
		did = append(did, "kernel path "+t.name)
	}
	return did, nil
}

// RemoveFast removes the kernel path's devices, rules and encryption, if they exist.
func (d *Devices) RemoveFast() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.removeFast()
}

// removeFast removes the keys first, so that no decrypted packet is still queued at the end; see encryption.Backward. Rules and
// policies go last, because they must outlive what they protect.
func (d *Devices) removeFast() {
	_ = d.RemoveIPsecKeys() // RemoveIPsec tries again, and reports a failure
	for _, name := range DeviceNames(d.bridge) {
		if err := d.ns.DeleteLink(name); err != nil {
			d.log.Warn("cannot remove an interface", "name", name, "err", err)
			return
		}
	}
	d.stopGuard()
	d.RemoveIPsec()
	if err := d.removeWireGuard(); err != nil {
		d.log.Warn("cannot remove the WireGuard device", "err", err)
	}
}

// WireGuardSupport returns why the kernel cannot provide a WireGuard device, or "" if it can.
func (*Devices) WireGuardSupport() string { return wireguard.Support() }

// OpenWireGuard creates or adopts the WireGuard device, see wireguard.Open. It returns ErrPortTaken if the UDP port is in use.
// RemoveFast removes the device.
func (d *Devices) OpenWireGuard(port int) (*wireguard.Device, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	w, err := wireguard.Open(d.ns, d.bridge, d.tunnelNS, port, d.mtu())
	if errors.Is(err, unix.EADDRINUSE) {
		err = fmt.Errorf("%w: %d (%w)", ErrPortTaken, port, err)
	}
	if err != nil {
		return nil, fmt.Errorf("open WireGuard: %w", errors.Join(err, d.removeWireGuard()))
	}
	d.wireguard = w
	return w, nil
}

// AddWireGuard extends a path that was opened without WireGuard, and those of its segments, by the device from OpenWireGuard. If that
// fails, it removes the device. Of p's methods, only Put for other tunnels may run concurrently.
func (p *Path) AddWireGuard(w *wireguard.Device) error {
	d := p.d
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.rules.guarded {
		return errors.Join(errors.New("the kernel path has been removed"), d.removeWireGuard())
	}
	p.cfg.WireGuard = w
	add := func(to *Path) (err error) {
		spec, _ := d.vxlanOf(TunnelWireGuard, DeviceNames(to.d.bridge)[TunnelWireGuard], p.cfg)
		if to != p {
			spec.vni = segmentVNI(to.d.segment)
		}
		if to.tunnels[TunnelWireGuard], err = to.d.openTunnel(spec); err != nil {
			return err
		}
		return errors.Join(to.broadcast(!p.quiet), to.updateLinkState())
	}
	remove := func(from *Path) error {
		from.tunnels[TunnelWireGuard].close()
		from.tunnels[TunnelWireGuard], from.cfg.WireGuard = nil, nil
		return from.d.removeWireGuard()
	}
	if err := errors.Join(add(p), p.each(add)); err != nil {
		return errors.Join(err, p.each(remove), remove(p))
	}
	return nil
}

// ResizeWireGuard adapts the open WireGuard device, if any, to a new MTU of the containers.
func (d *Devices) ResizeWireGuard(mtu int) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.wireguard == nil {
		return nil
	}
	return d.wireguard.Resize(mtu)
}

// removeWireGuard removes the VXLAN device on top of WireGuard, and then the WireGuard device.
func (d *Devices) removeWireGuard() error {
	if err := d.ns.DeleteLink(DeviceNames(d.bridge)[TunnelWireGuard]); err != nil {
		return err
	}
	if d.wireguard != nil {
		d.wireguard.Close()
		d.wireguard = nil
	}
	wireguard.Remove(d.bridge, d.tunnelNS, d.log)
	return nil
}
