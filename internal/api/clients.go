package api

import (
	"cmp"
	"net/netip"
	"time"
)

// The operations on the network's stock WireGuard clients. Any host can change any client. A client's name is no part of a route, because
// net/http would rewrite a path with a name such as "..".
var (
	// AddClient gives a client its addresses and announces it to all hosts.
	AddClient = Op[ClientRequest, ClientConfig]{Route: "POST /client"}
	// RemoveClient cuts a client off and frees its name and addresses.
	RemoveClient = Op[ClientName, None]{Route: "DELETE /client"}
	// DisableClient cuts a client off until EnableClient.
	DisableClient = Op[ClientName, None]{Route: "POST /client/disable"}
	// EnableClient admits a disabled or expired client again.
	EnableClient = Op[EnableRequest, None]{Route: "POST /client/enable"}
	// GrantNetworks is like EnableClient, and replaces the client's networks.
	GrantNetworks = Op[GrantRequest, ClientGrant]{Route: "POST /client/networks"}
	// ListClients returns all clients, sorted by name.
	ListClients = Op[None, []ClientStatus]{Route: "GET /client"}
)

// ClientName selects a client.
type ClientName struct {
	Name string `form:"name"`
}

// Complete checks that there is a name.
func (q *ClientName) Complete() error {
	if q.Name == "" {
		return Invalid("the client's name is missing")
	}
	return nil
}

// EnableRequest is the request of EnableClient.
type EnableRequest struct {
	ClientName
	Lifetime *Lifetime `form:"expires"` // replaces the client's expiry, unless it is nil
}

// GrantRequest is the request of GrantNetworks.
type GrantRequest struct {
	EnableRequest
	Networks []string `form:"network"`
}

// Complete checks that there is a name and a network.
func (q *GrantRequest) Complete() error {
	if len(q.Networks) == 0 {
		return Invalid("the client's networks are missing")
	}
	return q.EnableRequest.Complete()
}

// ClientAccess says what a client may reach.
type ClientAccess struct {
	Networks []string `json:",omitempty"` // the names of those that it was given
	// AllowedIPs is for its file. Only the name server's address may be within another entry. It has its own, so that it wins over a
	// LAN's route.
	AllowedIPs []netip.Prefix
	Sites      []netip.Prefix `json:",omitempty"` // those of AllowedIPs that are behind other clients
}

// ClientGrant is the reply of GrantNetworks.
type ClientGrant struct {
	ClientAccess
	Exit     bool   // its file leads everything into the tunnel, and need not change
	Endpoint string `json:",omitempty"` // as in ClientConfig; the file may have another
}

// ClientRequest describes a new client.
type ClientRequest struct {
	Name      string         `form:"name"`
	PublicKey PublicKey      `form:"public-key"`
	Subnet    netip.Prefix   `form:"subnet"` // to allocate from; invalid selects the default subnet
	Routes    []netip.Prefix `form:"route"`  // the subnets of a site behind the client
	Exit      bool           `form:"exit"`   // the client may reach the outside through its host
	Lifetime  Lifetime       `form:"expires"`
	Networks  []string       `form:"network"` // all that it may reach; none selects the default network
}

// Complete checks the form of the name, the key and the subnets.
func (q *ClientRequest) Complete() error {
	errs := []error{(&ClientName{q.Name}).Complete(), q.PublicKey.check()}
	for _, p := range append([]netip.Prefix{q.Subnet}, q.Routes...) {
		if p.IsValid() {
			errs = append(errs, checkClientSubnet(p))
		}
	}
	return cmp.Or(errs...)
}

// ClientConfig holds the values for a client's configuration file, except for its private key.
type ClientConfig struct {
	Name      string       // in lower case
	Addresses []netip.Addr // IPv4 first
	DNS       netip.Addr   // invalid if names are off
	Domain    string       // without a final dot; "" if names are off
	MTU       int          // in bytes
	HostKey   PublicKey    // the public key that the hosts answer with
	Endpoint  string       // HOST:PORT at which this host is most likely reached; "" if it has no address
	Port      uint16       // this host's port
	ClientAccess
	Warnings []string // for the user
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
	Subnet    netip.Prefix    `json:",omitzero"` // unless it is the default one
	Networks  []ClientNetwork `json:",omitempty"`
	State     ClientState
	Fault     string    `json:",omitempty"` // why it is unusable, and the remedy
	Expires   time.Time `json:",omitzero"`
	AddedBy   string    `json:",omitempty"` // peer name of the host that added it

	Host          string    `json:",omitempty"` // nickname of the host of its latest session
	Endpoint      string    `json:",omitempty"` // its address as that host sees it
	OtherEndpoint string    `json:",omitempty"` // set while Endpoint alternates with it, as when two devices use one file
	LastHandshake time.Time `json:",omitzero"`
	Received      uint64    // bytes from the client
	Sent          uint64    // bytes to the client
}

// ClientNetwork is a network that a client may reach.
type ClientNetwork struct {
	Name      string
	Subnets   []netip.Prefix `json:",omitempty"` // none while there is no such network
	Addresses []netip.Addr   `json:",omitempty"` // the client's there; in a separate network, none until it connects
	Fault     string         `json:",omitempty"` // why the client's file does not lead there, and the remedy
}
