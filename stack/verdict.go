package stack

// Port identifies a port of the switch. The caller assigns small, dense numbers and may reuse them after RemovePort. Zero means no port.
type Port uint16

// PortKind distinguishes local from remote ports, for split horizon.
type PortKind uint8

const (
	// Local ports lead to this host: a TAP device or the host's own stack.
	Local PortKind = iota + 1
	// Remote ports lead to a peer. Peers form a full mesh, so a frame from one is never forwarded to another.
	Remote
)

// String returns the name of the kind.
func (k PortKind) String() string {
	switch k {
	case Local:
		return "local"
	case Remote:
		return "remote"
	}
	return "none"
}

// Stamp is a time in whole seconds since an epoch that the caller chooses, fixed for the life of a Switch. Stamps of different goroutines
// may differ by a few seconds; only ageing depends on them.
type Stamp uint32

// since returns the time from a to now. It returns 0 if a is later, which happens when goroutines' clocks differ.
func (now Stamp) since(a Stamp) Stamp {
	if now < a {
		return 0
	}
	return now - a
}

// Action says what to do with a frame.
type Action uint8

const (
	// Drop discards the frame. Verdict.Reason says why; the drop is already counted.
	Drop Action = iota
	// Unicast forwards to Verdict.Out.
	Unicast
	// Flood forwards to Verdict.Ports, for a broadcast or an unknown destination.
	Flood
	// Group forwards to Verdict.Ports, the ports known to want this multicast frame.
	Group
)

// String returns the name of the action.
func (a Action) String() string {
	switch a {
	case Unicast:
		return "unicast"
	case Flood:
		return "flood"
	case Group:
		return "group"
	}
	return "drop"
}

// Verdict is the switch's decision on one frame. Ports is shared, immutable and stays valid. It is nil for Drop and Unicast, never empty
// for Flood and Group, and never contains the ingress port.
type Verdict struct {
	Ports  *PortSet
	Out    Port
	Action Action
	Reason DropReason
	// HostOnly is set if the frame came from a local port and involves a host-only address.
	HostOnly bool
}

// DropReason says why a frame was dropped.
type DropReason uint8

const (
	// DropNone marks a forwarded frame.
	DropNone DropReason = iota
	// DropMalformed is a frame with a truncated Ethernet header.
	DropMalformed
	// DropUnknownPort is a frame from a port that does not exist, or was removed.
	DropUnknownPort
	// DropBadSource is a frame whose source address is zero or a group.
	DropBadSource
	// DropReserved is a frame for 01:80:C2:00:00:00 to 0F: spanning tree, pause, LACP, LLDP. IEEE 802.1Q table 8-1 forbids forwarding them.
	DropReserved
	// DropSamePort is a frame whose destination is behind its ingress port.
	DropSamePort
	// DropHorizon is a frame from a peer for an address behind another peer. That peer has its own copy, or the address has moved.
	DropHorizon
	// DropNoPort is a frame to be flooded when there is no other port.
	DropNoPort
	// DropNoMember is a multicast frame without members on other ports.
	DropNoMember
	// DropNoRouter is a membership report without a router to receive it (RFC 4541 section 2.1.1).
	DropNoRouter
	// DropStorm is a frame to be flooded from a port that has exceeded its PortLimits.
	DropStorm
	// DropHostOnly is a frame from a peer that involves a host-only address (Switch.HostOnly).
	DropHostOnly
	// DropReasons is the number of reasons, including DropNone.
	DropReasons
)

var dropNames = [DropReasons]string{
	DropNone:        "none",
	DropMalformed:   "malformed",
	DropUnknownPort: "unknown_port",
	DropBadSource:   "bad_source",
	DropReserved:    "reserved_destination",
	DropSamePort:    "same_port",
	DropHorizon:     "split_horizon",
	DropNoPort:      "no_port",
	DropNoMember:    "no_member",
	DropNoRouter:    "no_router",
	DropStorm:       "storm",
	DropHostOnly:    "host_only",
}

// String returns the reason as a metric label: lower case with underscores.
func (r DropReason) String() string {
	if r >= DropReasons {
		return "unknown"
	}
	return dropNames[r]
}

// Counters is a snapshot of a switch's counters. Each is exact and monotonic, but they are not read at the same instant.
type Counters struct {
	Drops         [DropReasons]uint64 // frames, by DropReason
	Moved         uint64              // a known MAC was seen on another port
	NotLearnt     uint64              // frames whose source was not learnt, because the table or the port's share was full
	BadIGMP       uint64              // IGMP messages flooded unparsed: bad length, bad checksum, or a fragment
	BadMLD        uint64              // the same for MLD
	GroupsRefused uint64              // reports for groups beyond Config.MaxGroups, which are flooded
}
