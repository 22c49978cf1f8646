package dataplane

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/encryption"
	"weave.example/weave/runtime/encryption/manager"
	"weave.example/weave/runtime/encryption/wireguard"
	"weave.example/weave/runtime/netlink/fastdp"
)

// openFast sets up the kernel path. If that is disabled or unsupported, it records the reason and returns nil.
func (ps *Parts) openFast(_ context.Context, p *part.Part) error {
	f := &Fastdp{
		DP: ps.Data, Store: ps.Store, Log: ps.Log.With("part", OverlayFast), Self: ps.Name,
		Secret: ps.Identity.X25519Private(), Host: ps.Bridge,
		Port: uint16(ps.Cfg.Port), Auto: ps.Cfg.AutoMTU, Trusted: ps.Cfg.TrustedSubnets,
	}
	ps.Sessions.Fast = f
	p.Loop(part.Carry, "kernel path", ps.UnlessReset(f.Run))
	p.Close = func() { f.Close() }
	switch {
	case ps.Cfg.NoFast:
		f.Off = "--no-fastdp"
	case ps.Bridge == nil:
		f.Off = "it needs root here"
	case ps.Cfg.Port > 65534:
		f.Off = "no port for it"
	}
	if f.Off != "" {
		if ps.Bridge != nil {
			ps.Bridge.RemoveFast()
		}
		return nil
	}
	device, noDevice := ps.openWireGuard()
	kernel, err := ps.Bridge.OpenFast(fastdp.Config{Port: ps.Cfg.Port + 1, Local: ps.Cfg.Host, WireGuard: device})
	if err != nil {
		const text = "cannot open the kernel path; all frames go through user space"
		f.Off = "not possible here"
		if errors.Is(err, fastdp.ErrPortTaken) { // peers learn at the start whether this host has the path
			f.Off = fmt.Sprintf("UDP port %d is taken here", ps.Cfg.Port+1)
			taken := fmt.Errorf("%s; free it, or launch with --no-fastdp", f.Off)
			ps.StartWithout(p, taken, part.Probe(func(ctx context.Context) error {
				if !config.UDPPortFree(ctx, netip.Addr{}, ps.Cfg.Port+1) { // VXLAN takes it on all addresses
					return taken
				}
				return nil
			}), text)
		} else {
			f.Log.Warn(text, "err", err)
			ps.checkEncryption(ps.Cfg.FastEncryption, "there is no kernel path")
		}
		if device != nil {
			device.Close()
		}
		return nil
	}
	f.Kernel = kernel
	ps.Data.Tunnel = kernel
	if device != nil && !kernel.Reaches(device.Addr()) {
		device = nil
		noDevice = "WireGuard is not possible"
	}
	support := encryption.IPsecSupport{IPv4: NotToBeUsed("IPsec"), IPv6: NotToBeUsed("IPsec")}
	if ps.Cfg.FastEncryption != config.EncryptWireGuard {
		support = ps.Bridge.IPsecSupport()
	}
	ps.checkEncryption(config.EncryptWireGuard, noDevice)
	ps.checkEncryption(config.EncryptIPsec, support.IPv4)
	if ps.Cfg.ESPOffload && !ps.Cfg.NoESPOffload {
		ps.Bridge.OffloadESP()
	}
	f.Encryption = manager.New(ps.Bridge, support, uint16(ps.Cfg.Port+1), ps.Cfg.Host, f.Log)
	f.UseWireGuard(device, noDevice)
	if !ps.Sessions.Sealed() {
		f.AddWireGuard = ps.addWireGuard
	}
	own := peer.Config{Port: uint16(ps.Cfg.Port), PortFound: ps.Cfg.PortFound, NoDiscovery: ps.Cfg.NoDiscovery}
	return f.Adopt(time.Now(), peer.FastAdopt{
		Sealed: ps.Sessions.Sealed(), Secrets: peer.IDsOf(ps.past.Secrets),
		SameTargets: slices.Equal(ps.past.Targets, ps.past.LastTargets),
		Scope:       peer.FirstScope(own, ps.past.Targets),
	})
}

// checkEncryption reports a failure if the user has chosen a method for the kernel path, and why says that the host lacks it.
func (ps *Parts) checkEncryption(method, why string) {
	if why != "" && method == ps.Cfg.FastEncryption && method != config.EncryptAuto && ps.Sessions.Sealed() {
		failure.Note(ps.Log, fmt.Errorf("%s; correct that and restart weave, or launch without the option", why),
			"--fastdp-encryption "+method+" does not work; encrypted frames go through user space")
	}
}

// openWireGuard creates the kernel's WireGuard device. On failure it returns nil and the cause.
func (ps *Parts) openWireGuard() (device *wireguard.Device, why string) {
	switch {
	case !ps.Sessions.Sealed():
		return nil, "WireGuard is not set up yet"
	case ps.Cfg.FastEncryption == config.EncryptIPsec:
		return nil, NotToBeUsed("WireGuard")
	case ps.Cfg.Port > 65533:
		return nil, "there is no port for WireGuard"
	}
	if why := ps.Bridge.WireGuardSupport(); why != "" {
		return nil, why
	}
	device, err := ps.Bridge.OpenWireGuard(ps.Cfg.Port + 2)
	if errors.Is(err, fastdp.ErrPortTaken) {
		return nil, fmt.Sprintf("UDP port %d is taken", ps.Cfg.Port+2)
	}
	if err != nil {
		ps.Log.Warn("cannot create the WireGuard device; the kernel path does without it", "err", err)
		return nil, "WireGuard is not possible"
	}
	return device, ""
}

// addWireGuard implements dataplane.Fastdp.AddWireGuard.
func (ps *Parts) addWireGuard() (device *wireguard.Device, why string) {
	defer func() { ps.checkEncryption(config.EncryptWireGuard, why) }()
	device, why = ps.openWireGuard()
	if device == nil {
		return nil, why
	}
	if err := ps.Sessions.Fast.Kernel.AddWireGuard(device); err != nil {
		ps.Log.Warn("cannot create the VXLAN device over WireGuard; the kernel path does not use WireGuard", "err", err)
		return nil, "WireGuard is not possible"
	}
	return device, ""
}
