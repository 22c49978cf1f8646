// Package fastdp manages the kernel path: one VXLAN device for each family of the underlay, and one for WireGuard, a port of the bridge beside
// the uplink. Which of them a peer is behind its address says, see encryption.IsTunnel.
//
//	containers ── veths ── bridge ─┬─ TAP (isolated) ── user space
//	                               ├─ VXLAN over IPv4 (isolated)
//	                               ├─ VXLAN over IPv6 (isolated)
//	                               └─ VXLAN over WireGuard (isolated)
//
// Isolated ports never forward to each other, so that nothing loops. The bridge floods broadcast and multicast to the
// devices, and they to their flood list; a frame to an address that the bridge does not know goes to the TAP alone. So a
// unicast frame always takes one path, and a broadcast reaches the peers in the flood list by the kernel and no others.
//
// Heartbeats are the frames that prove a path. They go to a group address of the link's own (IEEE 802.1Q, table 8-1), which no
// bridge passes on: it never reaches a container, and our socket on the device gets it without looking at every frame.
package fastdp
