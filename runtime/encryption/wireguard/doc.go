// Package wireguard manages the kernel's WireGuard device, which encrypts VXLAN. It is in a network namespace of its own, with nothing else in
// it but the loopback:
//
//	host's namespace                             tunnels' namespace
//
//	bridge ── weave-vxw · · · · · · VXLAN's socket, UDP 6784
//	                                             │ 240.0.0.0/4
//	WireGuard's socket, UDP 6785 · · · · · · · weave-wg
//
// A device's socket is in the namespace in which the device was made, wherever the device is. So what enters weave-vxw leaves
// by weave-wg or not at all, and what comes out of it came in by weave-wg: by construction, whatever becomes of routes, rules
// and addresses of the host. The device encrypts for a peer that it was told of, or drops.
//
// The namespace is kept by a mount at Config.Tunnels, so that it outlives the daemon. The private key is made with the device,
// and is kept nowhere else.
package wireguard
