package fastdp

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"syscall"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/encryption"
	"weave.example/weave/runtime/encryption/wireguard"
)

// vni is the VXLAN network identifier of all weave networks: what keeps two of them apart is who may send, see fastrules.go.
const vni = 0x776561

// ErrPortTaken reports that somebody else has the UDP port of the kernel path.
var ErrPortTaken = errors.New("UDP port is taken")

// Config says how the kernel's own tunnels are made.
type Config struct {
	Port  int        // UDP
	Local netip.Addr // what they send from; invalid: whatever leads to the peer
	// WireGuard is what carries the VXLAN packets to tunnel addresses; nil: nothing does.
	WireGuard *wireguard.Device
}

// Path is the open kernel path of the host or of a segment. SetHeartbeat and Heartbeat must be called from one goroutine at a time, and so
// must Heartbeats.
type Path struct {
	d       *Devices
	cfg     Config
	main    *Path                // in a segment: the host's path; otherwise nil
	tunnels [tunnelKinds]*tunnel // nil where the host lacks the IP version or WireGuard
	buf     []byte               // receives heartbeats

	// Guarded by the mutex of Devices:
	shared []netip.Addr // flood list of the segments, see Share
	quiet  bool         // see Broadcast
	inside []netip.Addr // allowed tunnel addresses
}

// Tunnel is what carries VXLAN packets.
type Tunnel int

// The tunnels.
const (
	TunnelIPv4 Tunnel = iota
	TunnelIPv6
	TunnelWireGuard
	tunnelKinds
)

// TunnelTo is the one to a peer's address.
func TunnelTo(a netip.Addr) Tunnel {
	switch {
	case encryption.IsTunnel(a):
		return TunnelWireGuard
	case a.Is6():
		return TunnelIPv6
	}
	return TunnelIPv4
}

// tunnel is one VXLAN device.
type tunnel struct {
	name       string
	link       vnl.Link
	heartbeats *os.File            // an AF_PACKET socket that gets and sends heartbeats
	raw        syscall.RawConn     // of heartbeats
	out        []byte              // the heartbeat being sent
	targets    map[netip.Addr]bool // to whom heartbeats go; without them none is made
	entry      *os.File            // an AF_PACKET socket that takes packets with virtio-net headers
}

// DeviceNames are the devices of a bridge.
func DeviceNames(bridge string) [tunnelKinds]string {
	name := DevicePrefix(bridge)
	return [tunnelKinds]string{name + "4", name + "6", name + "w"}
}

// DevicePrefix returns the common prefix of the DeviceNames.
func DevicePrefix(bridge string) string { return bridge + "-vx" }

// power has a device up only as long as somebody may send to it. So nothing gets in where nobody is on this path, a
// network with a password say, even if its rules are flushed while no daemon is there to make them again.
func (p *Path) updateLinkState() error {
	for i, t := range p.tunnels {
		if t == nil {
			continue
		}
		set := p.d.ns.LinkSetDown
		if p.needed(Tunnel(i)) {
			set = p.d.ns.LinkSetUp
		}
		if err := set(t.link); err != nil {
			return fmt.Errorf("set %s up or down: %w", t.name, err)
		}
	}
	return nil
}

// needed tells whether somebody may send to a device.
func (p *Path) needed(t Tunnel) bool {
	return slices.ContainsFunc(p.allowed(), func(a netip.Addr) bool { return TunnelTo(a) == t })
}

// Close gives up the sockets. Devices, lists and rules stay and work on.
func (p *Path) Close() {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	p.close()
}

func (p *Path) close() {
	if p == nil {
		return
	}
	if p.d.path == p {
		p.d.path = nil
	}
	for _, t := range p.tunnels {
		t.close()
	}
}

func (t *tunnel) close() {
	if t == nil {
		return
	}
	for _, s := range []*os.File{t.heartbeats, t.entry} {
		if s != nil {
			_ = s.Close()
		}
	}
}

// Reaches reports whether there is a device for an address.
func (p *Path) Reaches(a netip.Addr) bool { return p.of(a) != nil }

func (p *Path) of(a netip.Addr) *tunnel { return p.tunnels[TunnelTo(a)] }

// Broadcast says whether the bridge itself floods broadcast and multicast to the devices.
func (p *Path) Broadcast(on bool) error {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	return errors.Join(p.broadcast(on), p.each(func(s *Path) error { return s.broadcast(on) }))
}

func (p *Path) broadcast(on bool) error {
	p.quiet = !on
	for _, t := range p.tunnels {
		if t == nil {
			continue
		}
		if err := p.d.ns.SetPort(t.link.Attrs().Index, broadcastPort(on)...); err != nil {
			return fmt.Errorf("set up port %s: %w", t.name, err)
		}
	}
	return nil
}

// Put sends a packet with its virtio-net header by a device. Any goroutine may call it.
func (p *Path) Put(by Tunnel, packet []byte) error {
	t := p.tunnels[by]
	if t == nil {
		return unix.ENODEV
	}
	_, err := t.entry.Write(packet)
	if errors.Is(err, unix.ENETDOWN) { // left in the socket if the device was down since the last write
		_, err = t.entry.Write(packet)
	}
	return err
}
