package node

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/encryption"
	"weave.example/weave/runtime/encryption/manager"
	"weave.example/weave/runtime/encryption/wireguard"
	"weave.example/weave/runtime/netlink/fastdp"
)

// openFast sets up the kernel path. If that is disabled or unsupported, it records the reason and returns nil.
func (n *node) openFast(_ context.Context, p *part) error {
	f := &dataplane.Fastdp{
		DP: n.dp, Store: n.store, Log: n.log.With("part", dataplane.OverlayFast), Self: n.memory.Name,
		Secret: n.memory.Identity.X25519Private(), Host: n.bridge,
		Port: uint16(n.cfg.Port), Auto: n.cfg.AutoMTU, Trusted: n.cfg.TrustedSubnets,
	}
	n.sessions.Fast = f
	p.loop(carry, "kernel path", n.unlessReset(f.Run))
	p.close = func() { f.Close() }
	switch {
	case n.cfg.NoFast:
		f.Off = "--no-fastdp"
	case n.bridge == nil:
		f.Off = "it needs root here"
	case n.cfg.Port > 65534:
		f.Off = "no port for it"
	}
	if f.Off != "" {
		if n.bridge != nil {
			n.bridge.RemoveFast()
		}
		return nil
	}
	device, noDevice := n.openWireGuard()
	kernel, err := n.bridge.OpenFast(fastdp.Config{Port: n.cfg.Port + 1, Local: n.cfg.Host, WireGuard: device})
	if err != nil {
		const text = "cannot open the kernel path; all frames go through user space"
		f.Off = "not possible here"
		if errors.Is(err, fastdp.ErrPortTaken) { // peers learn at the start whether this host has the path
			f.Off = fmt.Sprintf("UDP port %d is taken here", n.cfg.Port+1)
			taken := fmt.Errorf("%s; free it, or launch with --no-fastdp", f.Off)
			n.startWithout(p, taken, probe(func(ctx context.Context) error {
				if !config.UDPPortFree(ctx, netip.Addr{}, n.cfg.Port+1) { // VXLAN takes it on all addresses
					return taken
				}
				return nil
			}), text)
		} else {
			f.Log.Warn(text, "err", err)
			n.checkEncryption(n.cfg.FastEncryption, "there is no kernel path")
		}
		if device != nil {
			device.Close()
		}
		return nil
	}
	f.Kernel = kernel
	n.dp.Tunnel = kernel
	if device != nil && !kernel.Reaches(device.Addr()) {
		device, noDevice = nil, "WireGuard is not possible"
	}
	support := encryption.IPsecSupport{IPv4: dataplane.NotToBeUsed("IPsec"), IPv6: dataplane.NotToBeUsed("IPsec")}
	if n.cfg.FastEncryption != config.EncryptWireGuard {
		support = n.bridge.IPsecSupport()
	}
	n.checkEncryption(config.EncryptWireGuard, noDevice)
	n.checkEncryption(config.EncryptIPsec, support.IPv4)
	if n.cfg.ESPOffload && !n.cfg.NoESPOffload {
		n.bridge.OffloadESP()
	}
	f.Encryption = manager.New(n.bridge, support, uint16(n.cfg.Port+1), n.cfg.Host, f.Log)
	f.UseWireGuard(device, noDevice)
	if !n.sessions.Sealed() {
		f.AddWireGuard = n.addWireGuard
	}
	targets := n.memory.Targets(n.cfg)
	return f.Adopt(time.Now(), peer.FastAdopt{
		Sealed: n.sessions.Sealed(), Secrets: peer.IDsOf(n.memory.Secrets), SameTargets: slices.Equal(targets, n.memory.Mesh.Targets),
		Scope: peer.FirstScope(peer.Config{Port: uint16(n.cfg.Port), PortFound: n.cfg.PortFound, NoDiscovery: n.cfg.NoDiscovery}, targets),
	})
}

// checkEncryption reports a failure if the user has chosen a method for the kernel path, and why says that the host lacks it.
func (n *node) checkEncryption(method, why string) {
	if why != "" && method == n.cfg.FastEncryption && method != config.EncryptAuto && n.sessions.Sealed() {
		failure.Note(n.log, fmt.Errorf("%s; correct that and restart weave, or launch without the option", why),
			"--fastdp-encryption "+method+" does not work; encrypted frames go through user space")
	}
}

// openWireGuard creates the kernel's WireGuard device, or returns the reason why there is none.
func (n *node) openWireGuard() (device *wireguard.Device, why string) {
	switch {
	case !n.sessions.Sealed():
		return nil, "WireGuard is not set up yet"
	case n.cfg.FastEncryption == config.EncryptIPsec:
		return nil, dataplane.NotToBeUsed("WireGuard")
	case n.cfg.Port > 65533:
		return nil, "there is no port for WireGuard"
	}
	if why := n.bridge.WireGuardSupport(); why != "" {
		return nil, why
	}
	device, err := n.bridge.OpenWireGuard(n.cfg.Port + 2)
	if errors.Is(err, fastdp.ErrPortTaken) {
		return nil, fmt.Sprintf("UDP port %d is taken", n.cfg.Port+2)
	}
	if err != nil {
		n.log.Warn("cannot create the WireGuard device; the kernel path does without it", "err", err)
		return nil, "WireGuard is not possible"
	}
	return device, ""
}

// addWireGuard implements dataplane.Fastdp.AddWireGuard.
func (n *node) addWireGuard() (device *wireguard.Device, why string) {
	defer func() { n.checkEncryption(config.EncryptWireGuard, why) }()
	if device, why = n.openWireGuard(); device == nil {
		return nil, why
	}
	if err := n.sessions.Fast.Kernel.AddWireGuard(device); err != nil {
		n.log.Warn("cannot create the VXLAN device over WireGuard; the kernel path does not use WireGuard", "err", err)
		return nil, "WireGuard is not possible"
	}
	return device, ""
}
