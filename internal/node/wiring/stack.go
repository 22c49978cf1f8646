package wiring

import (
	"context"
	"net"
	"net/netip"
	"time"

	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

// A Stack has the host's addresses, and carries its connections.
type Stack interface {
	// Link reads the host's interface in a segment.
	Link(segment uint16) HostLink
	// Set creates, changes or repairs that interface. Without addresses, the host leaves the segment.
	Set(HostInterface) (warnings []string, err error)
	// Route returns the way to an address of the default network, apart from the host's own subnets.
	Route(to netip.Addr) HostRoute
	// Dial opens a TCP connection.
	Dial(ctx context.Context, to netip.AddrPort) (net.Conn, error)
	// Ping sends one echo request, and returns the round-trip time.
	Ping(ctx context.Context, to netip.Addr) (time.Duration, error)
	// Forward forwards exactly these ports. Established connections survive unless their port is removed, or its ProxyProtocol changes.
	Forward([]HostPort) error
}

// A HostPort is a forwarded port.
type HostPort struct {
	runtime.Forwarding
	// ProxyProtocol begins each connection to a target with a PROXY header. It is only for TCP, and only into the network.
	ProxyProtocol bool `json:",omitempty"`
	// Relayed keeps a wildcard port out of the kernel's forwarding, so that the host's rules for incoming connections apply to it.
	Relayed bool `json:",omitempty"`
}

// A HostInterface is the desired state of the host in a segment.
type HostInterface struct {
	Network   string // its name, which orders the rules
	Segment   uint16
	Addresses []runtime.Exposure // the host masquerades only in segment 0
	Had       []netip.Prefix     // the addresses that earlier calls may have set, also in earlier runs
	Open      bool               // containers may connect to the host; segment 0 is always open
	Forwards  bool               // forwarded ports lead into the segment
}

// Prefixes returns the interface's addresses.
func (i HostInterface) Prefixes() (list []netip.Prefix) {
	for _, a := range i.Addresses {
		list = append(list, a.Prefix)
	}
	return list
}

// A HostLink is the actual state of the host in a segment.
type HostLink struct {
	Exists    bool
	Name      string      // in the kernel, or ""
	MAC       runtime.MAC // known even before the link exists
	Addresses []netip.Prefix
}

// A HostRoute says whether replies from an address reach the host. The zero value says that they do not.
type HostRoute struct {
	Certain  bool
	Possible bool       // it depends on routes that weave does not manage
	From     netip.Addr // the source address, unless that is an exposed address
}

// Segments keeps segments open; see ports.Ports.
type Segments interface {
	Hold(number uint16) (_ ports.Segment, release func(), err error)
}

// pingSize is the payload of an echo request in bytes, as in ping(8).
const pingSize = 56
