package peer

import (
	"net/netip"
	"time"
)

// View is an immutable snapshot of the mesh.
type View struct {
	Self        PeerView
	Peers       []*PeerView // reachable peers and ourselves, sorted by name
	Connections []ConnView  // open connections sorted by address, then addresses being dialled
	Targets     []string    // as the operator typed them, in the order given
	Neighbours  []Neighbour
	Sparse      bool // the network is too large for a full mesh
	NoDiscovery bool // nothing is sent to peers other than neighbours, see Config.NoDiscovery
	Scope       Scope
	CloneOf     string // if set, we are a clone and stay out of the network; names both hosts and the remedy

	Expelled [][32]byte // X25519 keys, sorted; no data may be exchanged with them

	Counters Counters

	routes *routeCache
}

// PeerView is one peer as its record describes it.
type PeerView struct {
	Name         Name
	Nickname     string
	Key          PublicKey
	X25519       [32]byte
	Incarnation  uint64
	Version      uint64
	Port         uint16
	Addresses    []string
	Capabilities Capability
	Secrets      []SecretID
	MTU          uint16 // the largest packet that its containers accept, in bytes; 0 = not reported
	TunnelKey    TunnelKey
	Connections  Links

	number uint64 // Name as an integer, which sorts in the same order
}

// ConnState is the state of a connection as shown to users.
type ConnState string

// The states of a connection.
//
//	connecting ──ConnUp, Hello──► pending ◄──PathChanged──► established
//	  │    ▲                         │                          │
//	  ▼    │ (shown as retrying)     ▼                          ▼
//	 failed ◄─────────────────── (connection lost) ◄────────────┘
const (
	StateConnecting  ConnState = "connecting"  // first attempt under way
	StateRetrying    ConnState = "retrying"    // a later attempt under way
	StateFailed      ConnState = "failed"      // waiting for the next attempt, or for none
	StatePending     ConnState = "pending"     // joined, data path not confirmed
	StateEstablished ConnState = "established" // joined, data path confirmed
)

// ConnView is one line of "status connections".
type ConnView struct {
	Conn     ConnID // 0 unless joined
	Peer     Name   // zero unless joined
	Nickname string
	Address  string // "host:port"
	Outbound bool
	State    ConnState
	Info     string // the text after the state, without the attributes
	Attrs    ConnAttrs
	RTT      time.Duration
	Since    time.Time // when the connection joined; zero unless joined
	Trouble  string    // how the other end misbehaves, if it does
	Retry    time.Time // next attempt after a failure; zero = never
	Refused  string    // why the other end refused our password, if it did
}

// ConnAttrs are the attributes shown for a joined connection. Name is empty for other connections.
type ConnAttrs struct {
	Name      string // overlay, see PathChanged
	MTU       int
	Encrypted bool
}

// Neighbour is a peer with a joined control connection. The driver should keep a data session with it.
type Neighbour struct {
	*PeerView                    // as its newest record describes it
	Candidates  []netip.AddrPort // UDP addresses to try, likeliest first
	Clear       bool             // data may go unencrypted: each end is in a trusted subnet of the other
	Outbound    bool
	Dialled     string // "host:port" if Outbound
	Established bool
	Conn        ConnID
	Remote      netip.AddrPort // of the control connection
}
