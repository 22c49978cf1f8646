package api

import (
	"context"
	"net/netip"
	"time"
)

// Clients manages the stock WireGuard clients of the network. Any host can change any client.
type Clients interface {
	// AddClient gives a client its addresses and announces it to all hosts.
	AddClient(ctx context.Context, req ClientRequest) (ClientConfig, error)
	// RemoveClient cuts a client off and frees its name and addresses.
	RemoveClient(ctx context.Context, name string) error
	// DisableClient cuts a client off until EnableClient.
	DisableClient(ctx context.Context, name string) error
	// EnableClient admits a disabled or expired client again. A non-nil lifetime replaces its expiry; zero means never.
	EnableClient(ctx context.Context, name string, lifetime *time.Duration) error
	// ListClients returns all clients, sorted by name.
	ListClients() []ClientStatus
}

// ClientRequest describes a new client. The server has checked the key; the backend checks the name, the subnet and the routes.
type ClientRequest struct {
	Name      string
	PublicKey [32]byte
	Subnet    netip.Prefix   // to allocate from; invalid selects the default subnet
	Routes    []netip.Prefix // the subnets of a site behind the client
	Exit      bool           // the client may reach the outside through its host
	Lifetime  time.Duration  // until it expires; zero means never
}

// ClientConfig holds the values for a client's configuration file, except for its private key.
type ClientConfig struct {
	Name       string         // in lower case
	Addresses  []netip.Addr   // IPv4 first
	DNS        netip.Addr     // invalid if names are off
	Domain     string         // without a final dot; "" if names are off
	MTU        int            // in bytes
	HostKey    [32]byte       // the public key that the hosts answer with
	Endpoint   string         // HOST:PORT at which this host is most likely reached; "" if it has no address
	Port       uint16         // this host's port
	AllowedIPs []netip.Prefix // without overlaps
	Warnings   []string       // for the user
}

// ClientState says whether a client may connect, and whether it has.
type ClientState string

// The states of a client.
const (
	ClientConnected ClientState = "connected" // it has a session with a reachable host
	ClientOffline   ClientState = "offline"
	ClientDisabled  ClientState = "disabled"
	ClientExpired   ClientState = "expired"
	ClientUnusable  ClientState = "unusable" // see ClientStatus.Fault
)

// ClientStatus is one line of `weave client list`.
type ClientStatus struct {
	Name      string
	PublicKey string // in base64
	Addresses []netip.Addr
	Routes    []netip.Prefix `json:",omitempty"`
	Exit      bool
	State     ClientState
	Fault     string    `json:",omitempty"` // why it is unusable, and the remedy
	Expires   time.Time `json:",omitzero"`
	AddedBy   string    `json:",omitempty"` // peer name of the host that added it

	Host          string    `json:",omitempty"` // nickname of the host of its latest session
	Endpoint      string    `json:",omitempty"` // its address as that host sees it
	LastHandshake time.Time `json:",omitzero"`
	Received      uint64    // bytes from the client
	Sent          uint64    // bytes to the client
}
