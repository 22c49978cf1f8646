package fastdp

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/encryption"
	"weave.example/weave/runtime/encryption/wireguard"
)

// vni is the VXLAN network identifier of all weave networks. The list of allowed senders keeps networks apart, see guardTable.
const vni = 0x776561

// ErrPortTaken reports that another program uses a UDP port of the kernel path.
var ErrPortTaken = errors.New("UDP port is taken")

// Config configures the VXLAN devices.
type Config struct {
	Port  int        // UDP
	Local netip.Addr // source address; if invalid, that of the route to the peer
	// WireGuard carries the VXLAN packets to tunnel addresses. It may be nil.
	WireGuard *wireguard.Device
}

// Path is the open kernel path of the host or of a segment. Heartbeats and Answers must be called from one goroutine at a time.
type Path struct {
	d       *Devices
	cfg     Config
	main    *Path                // in a segment: the host's path; otherwise nil
	tunnels [tunnelKinds]*tunnel // nil where the host lacks the IP version or WireGuard
	buf     []byte               // receives heartbeats
	answers *os.File             // see Answers; nil in a segment
	beating sync.Mutex           // guards the tunnels' out and targets; never held while the kernel is changed

	// Guarded by the mutex of Devices:
	shared map[netip.Addr]func(segment uint16) bool // flood lists of the segments, see ShareIn
	quiet  bool                                     // see Broadcast
	inside []netip.Addr                             // allowed tunnel addresses
}

// Tunnel identifies a VXLAN device by its underlay.
type Tunnel int

// The tunnels.
const (
	TunnelIPv4 Tunnel = iota
	TunnelIPv6
	TunnelWireGuard
	tunnelKinds
)

// TunnelTo returns the tunnel that leads to a peer's address.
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
	mac        runtime.MAC         // source of heartbeats and knocks; the bridge takes the answers only if the device has it
	heartbeats *os.File            // AF_PACKET socket that sends and receives heartbeats
	raw        syscall.RawConn     // of heartbeats
	out        []byte              // the heartbeat being sent
	targets    map[netip.Addr]bool // receivers of heartbeats; without any, none is built
	entry      *os.File            // AF_PACKET socket that sends packets with virtio-net headers
}

// DeviceNames returns the names of a bridge's VXLAN devices, indexed by Tunnel.
func DeviceNames(bridge string) [tunnelKinds]string {
	name := DevicePrefix(bridge)
	return [tunnelKinds]string{name + "4", name + "6", name + "w"}
}

// DevicePrefix returns the common prefix of the DeviceNames.
func DevicePrefix(bridge string) string { return bridge + "-vx" }

// updateLinkState keeps a device up only while it has allowed senders. A host with no peer on the kernel path, as may be the case with a
// password, then accepts no VXLAN even if its rules are flushed while no daemon runs.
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

// needed reports whether a device has allowed senders.
func (p *Path) needed(t Tunnel) bool {
	return slices.ContainsFunc(p.allowed(), func(a netip.Addr) bool { return TunnelTo(a) == t })
}

// Close closes the sockets and the file of KeepSenders. Devices, entries and the other rules stay and keep working.
func (p *Path) Close() {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	p.close()
	_ = p.d.senders.owner.Close() // nil is allowed
	p.d.senders.owner = nil
	p.d.senders.settled.Store(false)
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
	_ = p.answers.Close() // nil is allowed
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

// Broadcast sets whether the bridges flood broadcast and multicast to the devices.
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

// Put sends a packet with its virtio-net header through a device. It is safe for concurrent use.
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
