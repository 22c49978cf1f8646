// Package stack is the user-space Ethernet switch. It decides where each frame goes.
//
// A Frame is a view of bytes. A Port is Local (a TAP device, the host's own stack) or Remote (a peer). A Switch learns the MAC addresses
// and multicast groups behind its ports. Decide returns a Verdict, which names one port or an immutable PortSet. The switch applies split
// horizon: a frame from a peer goes only to local ports, because every peer receives its own copy. The full mesh of peers therefore has no
// loops, and spanning tree is neither needed nor forwarded.
//
// The caller does everything else. It numbers the ports, reads and writes frames, counts forwarded frames, calls Age every few seconds and
// supplies the time as a Stamp. The package has no goroutine, clock, socket or logger, and imports nothing from this module.
//
// All methods except Check are safe for concurrent use. Decide takes no lock: the MAC table consists of atomics, and ports and groups are
// in an immutable plan that writers replace through an atomic pointer. Only multicast queries, reports and PIM messages take the writers'
// mutex or allocate.
//
// The switch never returns an error. Bad input is dropped and counted, or flooded. When the MAC table or the group table is full, frames
// for unknown destinations are flooded and a counter records the overflow.
//
// Segments holds several isolated Ethernets over the same peers, each with its own Switch.
//
// All VLANs share one MAC table, so a MAC that is behind different ports on two VLANs appears to move. Groups are tracked per VLAN.
//
// Filtering is in stack/filter and the host's own stack in stack/host. This package knows nothing of tunnels or offload headers.
package stack
