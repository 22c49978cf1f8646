package wireguard

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"sync"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"weave.example/weave/runtime/encryption"
	"weave.example/weave/runtime/netlink/netns"
)

// Device is the daemon's WireGuard device. Its methods are safe for concurrent use.
type Device struct {
	Name      string
	NS        *netns.NS // the tunnel namespace; nil after Close
	PublicKey wgtypes.Key

	mu      sync.Mutex
	control *wgctrl.Client // nil after Close
}

func deviceName(bridge string) string { return bridge + "-wg" }

// Open creates the device and its namespace, mounted at path, or adopts those of an earlier daemon with their peers. The device listens on
// a UDP port in the namespace host; the error wraps EADDRINUSE if the port is taken. mtu is that of the containers.
func Open(host *netns.NS, bridge, path string, port, mtu int) (*Device, error) {
	if path == "" {
		return nil, errors.New("no mount point for the tunnel namespace")
	}
	ns, err := netns.Open(path)
	if err != nil {
		if ns, err = netns.Create(path); err != nil {
			return nil, fmt.Errorf("create the tunnel namespace: %w", err)
		}
	}
	w := &Device{Name: deviceName(bridge), NS: ns}
	if err := w.open(host, port, mtu); err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

func (w *Device) open(host *netns.NS, port, mtu int) error {
	link, err := w.NS.LinkByName(w.Name)
	if netns.IsGone(err) {
		made := &vnl.Wireguard{LinkAttrs: vnl.NewLinkAttrs()}
		made.Name, made.Namespace = w.Name, vnl.NsFd(w.NS.FD())
		if err := host.LinkAdd(made); err != nil {
			return fmt.Errorf("create %s: %w", w.Name, err)
		}
		link, err = w.NS.LinkByName(w.Name)
	}
	if err != nil {
		return fmt.Errorf("look for %s: %w", w.Name, err)
	}
	if err := w.NS.Do(func() (err error) { w.control, err = wgctrl.New(); return err }); err != nil {
		return fmt.Errorf("open WireGuard's netlink: %w", err)
	}
	if err := w.configure(port); err != nil {
		return err
	}
	addr := &vnl.Addr{IPNet: netns.IPNet(netip.PrefixFrom(w.Addr(), encryption.TunnelNet().Bits()))}
	if err := w.NS.AddrReplace(link, addr); err != nil {
		return fmt.Errorf("give %s its address: %w", w.Name, err)
	}
	if err := w.NS.LinkSetMTU(link, encryption.TunnelMTU(mtu)); err != nil {
		return fmt.Errorf("set the MTU of %s: %w", w.Name, err)
	}
	if err := w.NS.LinkSetUp(link); err != nil {
		return fmt.Errorf("set %s up: %w", w.Name, err)
	}
	return nil
}

// configure sets the device's port, and generates its key if it has none.
func (w *Device) configure(port int) error {
	seen, err := w.control.Device(w.Name)
	if err != nil {
		return fmt.Errorf("look at %s: %w", w.Name, err)
	}
	w.PublicKey = seen.PublicKey
	change := wgtypes.Config{}
	if seen.PrivateKey == (wgtypes.Key{}) {
		key, err := wgtypes.GeneratePrivateKey()
		if err != nil {
			return fmt.Errorf("make a key: %w", err)
		}
		w.PublicKey, change.PrivateKey = key.PublicKey(), &key
		defer clear(key[:])
	}
	if seen.ListenPort != port {
		change.ListenPort = &port
	}
	if err := w.control.ConfigureDevice(w.Name, change); err != nil {
		return fmt.Errorf("configure %s: %w", w.Name, err)
	}
	return nil
}

// Key returns the device's public key.
func (w *Device) Key() [32]byte { return w.PublicKey }

// Addr returns the device's tunnel address.
func (w *Device) Addr() netip.Addr { return encryption.TunnelAddr(w.PublicKey) }

// Close closes the sockets. The device keeps working.
func (w *Device) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.control != nil {
		_ = w.control.Close()
	}
	if w.NS != nil {
		w.NS.Close()
	}
	w.control, w.NS = nil, nil
}

// Remove removes the device of a bridge and its namespace at path, if they exist. The VXLAN device on top of it must be removed first.
func Remove(bridge, path string, log *slog.Logger) {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) { // also for ""
		return
	}
	if ns, err := netns.Open(path); err == nil { // another mount of the namespace would keep the device alive
		if err := ns.DeleteLink(deviceName(bridge)); err != nil {
			log.Warn("cannot remove an interface", "name", deviceName(bridge), "err", err)
		}
		ns.Close()
	}
	if err := netns.Unmount(path); err != nil {
		log.Warn("cannot unmount the tunnels' network namespace; it may be left behind", "at", path, "err", err)
	}
}

// Support returns a message for users that says why Open cannot create a WireGuard device, or "" if it can. It opens one in a
// temporary namespace, which also loads the module.
func Support() string {
	const anyPort, mtu = 0, 1280
	s, err := netns.New()
	if err != nil {
		return fmt.Sprintf("cannot try it: %v", err)
	}
	defer s.Close()
	w, err := Open(s, "probe", s.Path(), anyPort, mtu)
	switch {
	case errors.Is(err, unix.EOPNOTSUPP):
		return "the kernel has no WireGuard (module wireguard)"
	case err != nil:
		return fmt.Sprintf("the kernel refuses WireGuard: %v", err)
	}
	w.Close()
	return ""
}

// Resize adapts the device to a new MTU of the containers. After Close it does nothing.
func (w *Device) Resize(mtu int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.NS == nil {
		return nil
	}
	link, err := w.NS.LinkByName(w.Name)
	if err == nil {
		err = w.NS.LinkSetMTU(link, encryption.TunnelMTU(mtu))
	}
	if err != nil && !netns.IsGone(err) {
		return fmt.Errorf("set the MTU of %s: %w", w.Name, err)
	}
	return nil
}

// Peers lists the device's peers. Addr is invalid for a peer that does not have exactly one allowed address.
func (w *Device) Peers() ([]encryption.TunnelPeer, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.peers()
}

func (w *Device) peers() ([]encryption.TunnelPeer, error) {
	if w.control == nil {
		return nil, fmt.Errorf("%s: %w", w.Name, os.ErrClosed)
	}
	seen, err := w.control.Device(w.Name)
	if err != nil {
		return nil, fmt.Errorf("look at %s: %w", w.Name, err)
	}
	var out []encryption.TunnelPeer
	for _, p := range seen.Peers {
		t := encryption.TunnelPeer{Key: p.PublicKey, PSK: p.PresharedKey}
		if p.Endpoint != nil {
			at := p.Endpoint.AddrPort()
			t.Endpoint = netip.AddrPortFrom(at.Addr().Unmap(), at.Port())
		}
		if len(p.AllowedIPs) == 1 {
			if a, ok := netns.Prefix(&p.AllowedIPs[0]); ok && a.IsSingleIP() {
				t.Addr = a.Addr()
			}
		}
		out = append(out, t)
	}
	return out, nil
}

// SetPeers replaces the device's peers, in the order of encryption.PlanTunnel. With an error it returns the tunnel addresses of the peers
// that failed; the others are set. The caller must stop the traffic to a peer before it removes the peer.
func (w *Device) SetPeers(want []encryption.TunnelPeer) (failed []netip.Addr, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var errs []error
	fail := func(p encryption.TunnelPeer, err error) { failed, errs = append(failed, p.Addr), append(errs, err) }
	var valid []encryption.TunnelPeer
	for _, p := range want {
		if err := p.Valid(); err != nil {
			fail(p, err)
			continue
		}
		valid = append(valid, p)
	}
	seen, err := w.peers()
	if err != nil {
		for _, p := range valid {
			fail(p, err)
		}
		return failed, errors.Join(append(errs, err)...)
	}
	for _, s := range encryption.PlanTunnel(valid, seen) {
		if err := w.step(s); err != nil {
			fail(s.Peer, fmt.Errorf("change a peer of %s: %w", w.Name, err))
		}
	}
	return failed, errors.Join(errs...)
}

func (w *Device) step(s encryption.TunnelStep) error {
	p := wgtypes.PeerConfig{PublicKey: s.Peer.Key, Remove: s.Op == encryption.RemovePeer}
	if s.Op == encryption.SetPeer {
		psk := wgtypes.Key(s.Peer.PSK)
		p.PresharedKey, p.ReplaceAllowedIPs = &psk, true
		p.AllowedIPs = []net.IPNet{*netns.IPNet(netns.Single(s.Peer.Addr))}
		if !s.Known {
			p.Endpoint = net.UDPAddrFromAddrPort(s.Peer.Endpoint)
		}
	}
	return w.control.ConfigureDevice(w.Name, wgtypes.Config{Peers: []wgtypes.PeerConfig{p}})
}
