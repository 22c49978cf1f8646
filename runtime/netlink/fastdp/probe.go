package fastdp

import (
	"errors"
	"net/netip"

	"weave.example/weave/runtime/encryption/wireguard"
	"weave.example/weave/runtime/encryption/xfrm"
	"weave.example/weave/runtime/netlink/netns"
)

// The probes in this file leave devices and rules behind, so their Devices must be in a temporary namespace.

const probePort = 6784

// ProbeVXLAN creates the VXLAN device for IPv4. It needs no bridge.
func ProbeVXLAN(d *Devices) error {
	spec, _ := d.vxlanOf(TunnelIPv4, DeviceNames(d.bridge)[TunnelIPv4], Config{Port: probePort})
	_, err := d.adoptTunnel(spec)
	return err
}

// ProbePath opens the kernel path and allows a peer.
func ProbePath(d *Devices) error {
	p, err := d.OpenFast(Config{Port: probePort})
	if err != nil {
		return err
	}
	defer p.Close()
	return p.Allow([]netip.Addr{netip.MustParseAddr("198.51.100.1")}) // RFC 5737
}

// MissingRules describes the protecting rules that the kernel has refused to an opened path. It returns nil if it has taken all.
func MissingRules(d *Devices) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	var errs []error
	if d.rules.noSenders {
		errs = append(errs, errors.New("users and containers of this host can forge frames on it, unless it has Linux 5.5 and the module nft_fib_inet"))
	}
	if !d.rules.scoped {
		errs = append(errs, errors.New("containers may reach the name servers of other hosts, unless the kernel has nf_tables for bridges"))
	}
	return errors.Join(errs...)
}

// ProbeWireGuard opens the kernel path with a WireGuard device. It mounts nothing.
func ProbeWireGuard(d *Devices) error {
	if why := d.WireGuardSupport(); why != "" {
		return errors.New(why)
	}
	ns, err := netns.New()
	if err != nil {
		return err
	}
	defer ns.Close()
	w, err := wireguard.Open(d.ns, d.bridge, ns.Path(), probePort+1, d.mtu())
	if err != nil {
		return err
	}
	defer w.Close()
	p, err := d.OpenFast(Config{Port: probePort, WireGuard: w})
	if err != nil {
		return err
	}
	defer p.Close()
	if !p.Reaches(w.Addr()) {
		return errors.New("the kernel refuses VXLAN over WireGuard")
	}
	return nil
}

// ProbeIPsecRules calls xfrm.ProbeRules.
func ProbeIPsecRules(d *Devices) error { return xfrm.ProbeRules(d.Kernel) }
