// Package wireguard manages the kernel's WireGuard device that encrypts VXLAN. The device is alone in its own network namespace:
//
//	host's namespace                             tunnel namespace
//
//	bridge ── weave-vxw · · · · · · VXLAN's socket, UDP 6784
//	                                             │ 240.0.0.0/4
//	WireGuard's socket, UDP 6785 · · · · · · · weave-wg
//
// A device's socket stays in the namespace in which the device was created. Packets that enter weave-vxw can therefore leave only through
// weave-wg, and packets that come out of it have arrived through weave-wg. This holds whatever happens to the host's routes, rules and
// addresses. The device encrypts for a configured peer or drops.
//
// A bind mount keeps the namespace alive after the daemon exits. The private key is generated with the device and stored nowhere else.
//
// A daemon with its own mount namespace (PrivateMounts=, ProtectSystem=) loses the tunnel's namespace when it exits. The next daemon then
// creates a new key.
package wireguard
