package datapath

import (
	"sync/atomic"

	"weave.example/weave/peer/wire"
)

// Drop is the reason why a frame or datagram was dropped. It indexes DropNames.
type Drop uint8

const (
	dropNoSession         Drop = iota // the peer has no usable key yet
	dropNoPath                        // the peer's address is not known
	dropSeal                          // the key is exhausted or expired
	dropUnknownIndex                  // a data message for a key we do not hold
	DropOpen                          // authentication failed or replayed
	DropShort                         // a datagram too short for its type
	dropBadFrame                      // a packet from the TAP without its header
	dropHandshakeQueue                // the handshake queue was full
	dropSend                          // the kernel refused a datagram
	dropTooBig                        // larger than the path's MTU; the path is measured again
	dropTap                           // a write to the TAP failed permanently
	DropEvicted                       // a partly received packet was evicted from reassembly
	DropStaged                        // no session came in time, or too many frames waited for one
	dropRelayLink                     // the link to the next hop is down or its MTU is too small
	dropRelayUnknown                  // a relayed message is malformed or has no route
	dropRelayHops                     // a relayed message exceeded its hop limit
	dropFlood                         // a duplicate flood, or one from an unknown peer
	DropStream                        // a control connection's send or receive queue was full
	dropTunnel                        // the kernel's VXLAN refused a packet
	DropSpoofed                       // a container used a source address that is not its own
	dropPolicy                        // the policy forbids it
	dropStranger                      // --no-discovery forbids a reply to the source
	dropSegment                       // the segment has no local port, or the peer has not agreed on it
	dropOutdated                      // a later TCP acknowledgement in the same batch supersedes it
	dropQueue                         // the fair queue dropped it to slow its flow down
	dropClientDestination             // a client may not reach the destination
	dropClientNeighbour               // the destination of a client's packet does not answer ARP or neighbour discovery
	DropCount
)

var DropNames = [DropCount]string{
	"no_session", "no_path", "seal", "unknown_index", "open", "short", "bad_frame",
	"handshake_queue", "send", "too_big", "tap", "evicted",
	"staged", "relay_link", "relay_unknown", "relay_hops", "flood_seen", "stream", "tunnel",
	"spoofed", "policy", "stranger", "segment", "ack_outdated", "queue", "client_destination", "client_neighbour",
}

// counters is written by all workers and read for reports. Each drop counter has its own cache line.
type counters struct {
	Drops [DropCount]struct {
		N atomic.Uint64
		_ [56]byte
	}
	Faults     [wire.FaultCount]atomic.Uint64 // plaintexts and packets that do not parse, by wire.Fault
	Handshakes [256]atomic.Uint64             // by session.DropReason
}

func (c *counters) Add(d Drop, n uint64) { c.Drops[d].N.Add(n) }

func (c *counters) fault(f wire.Fault) { c.Faults[f].Add(1) }

// Traffic counts one direction of one peer or port.
type Traffic struct {
	Frames atomic.Uint64 // Ethernet frames; a super-frame is one
	Bytes  atomic.Uint64 // bytes of Ethernet frames
}

func (t *Traffic) add(bytes int) {
	t.Frames.Add(1)
	t.Bytes.Add(uint64(bytes))
}
