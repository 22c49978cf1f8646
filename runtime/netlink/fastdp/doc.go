// Package fastdp manages the kernel path. It has one VXLAN device for each IP version of the underlay and one for WireGuard. Each is a port
// of the bridge, next to the uplink. A peer's address determines its device, see TunnelTo.
//
//	containers ── veths ── bridge ─┬─ TAP (isolated) ── user space
//	                               ├─ VXLAN over IPv4 (isolated)
//	                               ├─ VXLAN over IPv6 (isolated)
//	                               └─ VXLAN over WireGuard (isolated)
//
// Isolated ports never forward to each other, so frames cannot loop. The bridge floods broadcast and multicast to the devices, which send
// them to their flood lists. Unknown unicast goes to the TAP only. A unicast frame therefore always takes one path, and the kernel sends
// broadcasts to exactly the peers in the flood list.
//
// Devices, entries and rules outlive the daemon. Which peers use the path is decided by peer.FastPaths, and how it is encrypted by package
// encryption. Heartbeats need a daemon at the other end, and Knock only its kernel. Used shows which peers exchange frames.
//
// The bridge decides where frames go. Package flowcache lets busy flows skip it.
package fastdp
