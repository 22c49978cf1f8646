package api

import "time"

// Report is what `weave report` shows. Field names and nesting are those that scripts written for Weave Net use in
// JSON and in templates (`{{.Router.NickName}}`), so they are part of the interface.
type Report struct {
	// Ready is false until all of the daemon's listeners are up. Until then, /status answers 503.
	Ready        bool
	Version      string
	VersionCheck VersionCheck
	Router       Router
	IPAM         *IPAM           `json:",omitempty"` // nil: addresses are not allocated
	DNS          *DNS            `json:",omitempty"` // nil: names are not served
	Proxy        *Proxy          `json:",omitempty"` // nil: the Docker API is not proxied
	Runtime      *Runtime        `json:",omitempty"` // nil: no container engine was found
	Containers   int             `json:",omitempty"` // number of containers with an interface on this host
	Networks     []NetworkStatus `json:",omitempty"` // networks created by engines
	Services     []ServiceTarget `json:",omitempty"`
	Policy       *PolicyStatus   `json:",omitempty"` // nil: no policy is set
	DiskFault    string          `json:",omitempty"` // why the state cannot be saved, if it cannot
	Spoofed      uint64          `json:",omitempty"` // frames from containers with a forged source address
	Problems     []Problem       `json:",omitempty"` // all of the host's
}

// VersionCheck exists for Weave Net's scripts. The service behind it is gone, so Enabled is always false.
type VersionCheck struct {
	Enabled     bool
	Success     bool
	NewVersion  string
	NextCheckAt time.Time
}

// Mesh is the part of Router that describes peers and the connections between them. Its fields appear directly
// under "Router", in JSON and in templates alike.
type Mesh struct {
	Protocol           string // "weave"
	ProtocolMinVersion int
	ProtocolMaxVersion int
	Encryption         bool   // a password is set
	Cipher             string `json:",omitempty"` // the value of --cipher; Path shows the cipher in use
	PeerDiscovery      bool
	Name               string
	NickName           string
	Port               int
	Peers              []Peer // including the local peer
	UnicastRoutes      []UnicastRoute
	BroadcastRoutes    []BroadcastRoute
	Connections        []Connection // of the local peer, in any state
	Paths              []Path       `json:",omitempty"` // to peers that exchange frames with this one but have no connection to it
	CloneOf            string       `json:",omitempty"` // if this host stays off the network as another's clone: both names and the remedy
	PasswordWarnings   []string     `json:",omitempty"` // each with its remedy
	TerminationCount   int          // connections ended since the start
	Targets            []string     // as the user typed them
}

// Router describes the switch and the mesh that carries it.
type Router struct {
	Mesh
	OverlayDiagnostics map[string]any // by overlay: "fastdp", "sleeve"
	TrustedSubnets     []string
	Interface          string
	CaptureStats       map[string]int
	Interference       string `json:",omitempty"` // repeated changes that another program makes to weave's interfaces
	MACs               []MAC
}

// Peer is a member of the network and the connections that it announces.
type Peer struct {
	Name        string
	NickName    string
	UID         uint64
	ShortID     uint16
	Version     uint64
	Connections []PeerConnection
}

// PeerConnection is a directed connection of a Peer to the peer Name.
type PeerConnection struct {
	Name        string
	NickName    string
	Address     string
	Outbound    bool
	Established bool
}

// UnicastRoute names the neighbour through which Dest is reached. Via is 00:00:00:00:00:00 for the local peer.
type UnicastRoute struct {
	Dest string
	Via  string
}

// BroadcastRoute lists the neighbours to which broadcasts from Source are forwarded.
type BroadcastRoute struct {
	Source string
	Via    []string
}

// The states of a Connection, in the order in which status counts them.
const (
	StateEstablished = "established"
	StatePending     = "pending"
	StateRetrying    = "retrying"
	StateFailed      = "failed"
	StateConnecting  = "connecting"
)

// Connection is a connection or connection attempt of the local peer.
type Connection struct {
	Address  string // host:port
	Outbound bool
	State    string // one of the State constants
	// Info explains the state in Weave Net's words. It repeats the fields below.
	Info  string
	Attrs map[string]any // "name" (the overlay), "mtu", "encrypted"; nil when there is no data path
	Path  *Path          `json:",omitempty"` // the data path to the remote peer; nil unless the connection is up

	Peer, NickName string    `json:",omitempty"` // of a pending or established connection
	Error          string    `json:",omitempty"` // why the last attempt failed
	Refusal        string    `json:",omitempty"` // if passwords were the reason: "wrong-password", "their-password" or "our-password"
	Retry          time.Time `json:",omitzero"`  // of the next attempt, if one is planned
	Standby        bool      `json:",omitempty"` // the next attempt is made when no other way leads to the peer
	Needless       bool      `json:",omitempty"` // the address is this host's own, or its peer is reached another way: its failure is no problem
}

// Path describes how frames reach a peer.
type Path struct {
	Name     string // of the peer
	NickName string
	Kind     string  // "direct", "relayed", "tcp", or "none"
	Address  string  // of a direct path, host:port
	Via      string  // of a relayed path: the neighbour, name(nickname)
	RTT      float64 // milliseconds; 0: not measured
	Loss     float64 // percent of heartbeats
	MTU      int     // largest packet that needs no fragmentation, in bytes
	Cipher   string  // of the data that the daemon sends to the peer
	Shield   string  `json:",omitempty"` // encryption in the kernel: "ipsec", "wireguard", or "" for none
	Reason   string  // why there is no better path
	Blocked  string  `json:",omitempty"` // which packets of the kernel path do not pass, or BlockedUntried; otherwise ""
}

// Values of Path.Blocked. The first three stay while the kernel path is tried again.
const (
	BlockedVXLAN     = "vxlan"
	BlockedIPsec     = "ipsec"
	BlockedWireGuard = "wireguard"
	BlockedUntried   = "untried" // the first probe is under way
)

// MAC is an entry of the switch's table.
type MAC struct {
	Mac      string
	Name     string // the peer at which it was seen
	NickName string
	LastSeen time.Time
}
